"""The occurrences of a cron expression in a time zone, as Unix seconds.

cronsim finds the local times that match. They are converted to instants here, because all of
proglog's libraries must agree on them when the clocks change.
"""

import re
import time
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

_DAY = 86_400
_YEARS_MAX = 50

_NICKNAMES = {
    "@YEARLY": "0 0 1 1 *",
    "@ANNUALLY": "0 0 1 1 *",
    "@MONTHLY": "0 0 1 * *",
    "@WEEKLY": "0 0 * * 0",
    "@DAILY": "0 0 * * *",
    "@MIDNIGHT": "0 0 * * *",
    "@HOURLY": "0 * * * *",
}
_MONTHS = ("JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC")
_WEEKDAYS = ("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT")
# The lowest and the highest value of each field, and the names of its values.
_FIELDS = ((0, 59, ()), (0, 23, ()), (1, 31, ()), (1, 12, _MONTHS), (0, 7, _WEEKDAYS))


def _unwrap(term: str, low: int, high: int, names: tuple[str, ...]) -> str:
    """Turn a range that wraps around, which cronsim refuses, into a list. It judges all else."""
    value = "|".join(("[0-9]+", *names))
    match = re.fullmatch(f"({value})-({value})(?:/([0-9]+))?", term)
    if match is None:
        return term
    first, last, step = (
        low + names.index(one) if one in names else int(one) for one in match.groups("1")
    )
    if step == 0 or not low <= last < first <= high:
        return term
    size = len(names) or high - low + 1
    return ",".join(str(low + (one - low) % size) for one in range(first, last + size + 1, step))


class Cron:
    def __init__(self, expression: str, time_zone: str) -> None:
        try:
            from cronsim import CronSim, CronSimError
        except ImportError as error:
            raise ImportError("A schedule needs the extra `cron`: pip install cronsim") from error
        if not (isinstance(expression, str) and isinstance(time_zone, str)):
            raise TypeError("cron and time_zone must be strings")
        self.expression, self.time_zone = " ".join(expression.split()), time_zone
        upper = self.expression.upper()
        fields = _NICKNAMES.get(upper, upper).split()
        if len(fields) != 5:
            raise ValueError(f'cron must have five fields, as in "0 3 * * *", not {expression!r}')
        try:
            self._zone = UTC if time_zone == "UTC" else ZoneInfo(time_zone)
        except KeyError, ValueError, OSError:
            message = f'time_zone must be a name such as "Europe/Berlin", not {time_zone!r}'
            raise ValueError(message) from None
        for at, limits in enumerate(_FIELDS):
            fields[at] = ",".join(_unwrap(term, *limits) for term in fields[at].split(","))
        self._unwrapped, self._matches = " ".join(fields), CronSim
        self._is_fixed = not any(field.startswith("*") for field in fields[:2])
        try:
            self.after(int(time.time()))
        except CronSimError as error:
            raise ValueError(f"cannot use the cron expression {expression!r}: {error}") from None

    def after(self, instant: int) -> int:
        """Return the first occurrence after `instant`."""
        # If the clocks are about to go back, earlier local times come again.
        start = min(self._local(instant), self._local(instant + _DAY) - timedelta(days=1))
        later: list[int] = []
        for local in self._matches(self._unwrapped, start):
            instants = self._instants(local)
            later += (one for one in instants if one > instant)
            if instants and instants[0] > instant:
                return min(later)
            if local.year > start.year + _YEARS_MAX:
                break
        raise ValueError(f"the cron expression {self.expression!r} never matches")

    def due(self, last: int, now: int) -> int:
        """Return the latest occurrence after `last` that was missed, or else the next one."""
        low, high = last, now
        while high - low > 1:
            middle = (low + high) // 2
            low, high = (middle, high) if self.after(middle) <= now else (low, middle)
        return self.after(low)

    def _local(self, instant: int) -> datetime:
        return datetime.fromtimestamp(instant, self._zone).replace(tzinfo=None)

    def _instants(self, local: datetime) -> list[int]:
        while True:
            both = (int(local.replace(tzinfo=self._zone, fold=n).timestamp()) for n in (0, 1))
            real = [one for one in both if self._local(one) == local]
            if not self._is_fixed:
                return real
            if real:
                return real[:1]
            local += timedelta(minutes=1)
