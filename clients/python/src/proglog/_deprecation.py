"""The decorator of PEP 702 for type checkers and editors. At run time it does nothing."""

from typing import TYPE_CHECKING

__all__ = ["deprecated"]

if TYPE_CHECKING:
    from typing_extensions import deprecated
else:

    def deprecated(message):
        return lambda function: function
