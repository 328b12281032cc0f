"""Serves ClickHouse's HTTP interface from chDB's library. Usage: chdb_server.py LIBRARY ARGUMENT...

The library contains clickhouse-local, which can listen but ends with its last query. So the last query never ends.
"""

import ctypes
import signal
import sys

FOREVER = "SELECT sleep(3) FROM system.numbers SETTINGS max_block_size = 1 FORMAT Null"


def main(library, *arguments):
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Python's handler cannot run during the call.
    words = [word.encode() for word in ("clickhouse", *arguments, f"--query=SYSTEM START LISTEN HTTP; {FOREVER}")]
    chdb = ctypes.CDLL(library)
    run, error_of = chdb.chdb_query_cmdline, chdb.chdb_result_error
    run.restype = ctypes.c_void_p
    error_of.argtypes, error_of.restype = [ctypes.c_void_p], ctypes.c_char_p
    error = error_of(run(len(words), (ctypes.c_char_p * len(words))(*words)))
    sys.exit(f"ClickHouse has ended: {(error or b'').decode()}")


if __name__ == "__main__":
    main(*sys.argv[1:])
