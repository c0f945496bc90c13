#!/bin/bash
# The program of whole-topic.test.ts, with curl and jq. Usage: main.sh TOPIC URL...
set -euo pipefail
TOPIC=$1
shift
SERVERS=("$@")

# Prints the response, or the error if it is final. The second argument is the request without the topic.
call() {
  local tries response
  for tries in $(seq 0 200); do
    response=$(curl --silent --max-time 10 --json "{\"topic\": \"$TOPIC\", $2}" \
      "${SERVERS[tries % ${#SERVERS[@]}]}/proglog.v1.$1") || response='{"code": "unavailable"}'
    if ! jq -e '.code | IN("unavailable", "deadline_exceeded")' <<<"$response" >/dev/null; then break; fi
    sleep 0.2
  done
  echo "$response"
}
text() { jq -nc --arg text "$1" '$text | @base64'; }
shown() { jq -r '.records[] | .record // empty | (.record // .) | "\(.key | @base64d)=\(.value | @base64d)"'; }
report() { echo "$@"; read -r; }

append() {
  call LogService/Produce "$(jq -nr --arg round "$1" '
    [("a", "b") + "/" + (range(10) | tostring)]
    | "\"records\": \(map({key: @base64, value: $round | @base64})),
       \"recordOptions\": \(keys | map({index: ., id: $round}))"')" | jq -e '.code == null' >/dev/null
}
lock() {
  call LogService/Produce "\"records\": [{\"key\": $(text lock), \"value\": $(text held)}],
    \"recordOptions\": [{\"id\": \"$1\"}], \"expectedKeys\": [{\"key\": $(text lock)}]" | jq -r '.code // "ok"'
}
# Sets LISTED and CURSOR.
list() {
  local page token=
  LISTED=
  while
    page=$(call LogService/ListKeys "$1\"order\": \"KEY_ORDER_ASCENDING\", \"pageSize\": 3, \"pageToken\": \"$token\"")
    LISTED+=" $(shown <<<"$page")" CURSOR=$(jq -r .cursor <<<"$page") token=$(jq -r .nextPageToken <<<"$page")
    [ -n "$token" ]
  do :; done
}
backwards() {
  local page cursor=
  while
    page=$(call LogService/Consume "$1, \"direction\": \"READ_DIRECTION_NEWEST_FIRST\", \"cursor\": \"$cursor\"")
    shown <<<"$page" | cut -d= -f2
    cursor=$(jq -r .cursor <<<"$page")
    [ "$(jq .atEnd <<<"$page")" = false ]
  do :; done
}

read -r
append 1
append 2
report appended

report "$(lock first)" "$(lock first)" "$(lock second)"

list "\"keyPrefix\": $(text a/), "
report $LISTED

append 3
CHANGES=
while [ "$(wc -w <<<"$CHANGES")" -lt 10 ]; do
  PAGE=$(call LogService/Consume "\"key\": $(text a/), \"keyIsPrefix\": true, \"cursor\": \"$CURSOR\", \"wait\": \"5s\"")
  CHANGES+=" $(shown <<<"$PAGE")" CURSOR=$(jq -r .cursor <<<"$PAGE")
done
report $(printf '%s\n' $CHANGES | sort)

LATEST=$(call LogService/GetLatest "\"keys\": [$(text b/7), $(text none), $(text lock)]" |
  jq -r '.results[] | .record.record.value // "LQ==" | @base64d')
report $LATEST / $(backwards "\"key\": $(text b/3)") / $(backwards '"maxRecords": 7' | uniq -c)

DONE= SETTLEMENTS='[]'
for SEQUENCE in $(seq 1000); do
  PAGE=$(call GroupService/Receive "\"group\": \"workers\", \"member\": \"curl\", \"sequence\": $SEQUENCE,
    \"wait\": \"1s\", \"settlements\": $SETTLEMENTS")
  DONE+=" $(shown <<<"$PAGE")"
  SETTLEMENTS=$(jq -c '[select(.records != []) | {deliveryId, offsets: [.records[].record.offset], outcome: "OUTCOME_DONE"}]' <<<"$PAGE")
  if [ "$(jq .allSettled <<<"$PAGE")" = true ]; then break; fi
done
report "$(printf '%s\n' $DONE | sort -u | wc -l) jobs"

COUNT=$(call LogService/DeleteKeys "\"keyPrefix\": $(text a/), \"validateOnly\": true" | jq -r .keyCount)
call LogService/DeleteKeys "\"keyPrefix\": $(text a/)" | jq -e '.code == null' >/dev/null
list ""
echo "$COUNT" deleted: $LISTED
