#!/usr/bin/env bash
# The demo: one pipeline on three nodes makes a masked copy of a shop, calls a function, and keeps an audit log.
# The schema changes and a node dies on the way. At the end, the demo compares all three targets with the shop.
#
#   DEMO_SECONDS=20   how long the shop changes its orders, at least
#   DEMO_STAY=1       go on after the comparison, to look around in the console
#   DEMO_THEN=COMMAND run a command after the comparison, with the console's address in CONSOLE_URL
#   DEMO_KEEP=1       leave the directory with data and logs
#
# It needs only Go and make, and writes only to bin/ and to caches. It must run in bash 3.2, which macOS has.
set -euo pipefail
cd "$(dirname "$0")/../.."
dir=${MILLRACE_CACHE:-$PWD/.cache}/demo

# build TARGET runs make, and prints a line every 30 seconds until it ends.
build() {
  local ticker status=0
  (
    trap exit INT # A background job would otherwise outlive Ctrl-C.
    while sleep 30 >/dev/null 2>&1; do echo "  still compiling, $SECONDS s"; done
  ) &
  ticker=$!
  make -s --no-print-directory "$1" || status=$?
  kill "$ticker"
  wait "$ticker" 2>/dev/null || true
  return $status
}

echo "Compiling Millrace and starting a database. The first build takes some minutes."
build build-demo-programs
rm -rf "$dir"

# The demo fetches and starts its database while Millrace compiles, and then waits for the line on its input.
{ build build-millrace >&2 && echo built; } |
  bin/demo --dir "$dir" --seconds "${DEMO_SECONDS:-20}" ${DEMO_STAY:+--stay} ${DEMO_THEN:+--then "$DEMO_THEN"}
[ -n "${DEMO_KEEP:-}" ] || rm -rf "$dir"
