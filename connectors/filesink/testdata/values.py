"""Prints the rows of a file that the sink wrote, as DuckDB, fastavro and Python's own modules read them.

values.py FILE KIND... has a kind for each column. A row is a JSON array of texts: digits of whole numbers and decimals,
bits of floating-point numbers, bytes in hex, microseconds since 1970 of times. Null is null, in CSV also for empty text.
"""
import base64
import csv
import datetime
import decimal
import json
import struct
import sys

EPOCH = datetime.datetime(1970, 1, 1)
path, kinds = sys.argv[1], sys.argv[2:]
csv.field_size_limit(1 << 30)


def rows():
    if path.endswith(".avro"):
        import fastavro

        with open(path, "rb") as f:
            yield from (list(r.values()) for r in fastavro.reader(f))
    elif path.endswith(".parquet"):
        import duckdb

        duckdb.sql("SET TimeZone='UTC'; SET enable_progress_bar = false")
        yield from duckdb.execute("SELECT * FROM read_parquet(?, file_row_number=true) ORDER BY file_row_number", [path]).fetchall()
    elif path.endswith(".csv"):
        with open(path, encoding="utf-8", newline="") as f:
            r = csv.reader(f)
            next(r)
            yield from ([v or None for v in row] for row in r)
    else:
        with open(path, encoding="utf-8", newline="\n") as f:
            yield from (list(json.loads(line, parse_float=decimal.Decimal).values()) for line in f)


def text(kind, v):
    if v is None:
        return None
    if kind == "bool":
        return str(int(v in (True, "true")))
    if kind in ("int", "decimal"):
        return format(decimal.Decimal(v), "f")
    if kind in ("float", "double"):
        return struct.pack({"float": ">f", "double": ">d"}[kind], float(v)).hex()
    if kind == "bytes":
        return (base64.b64decode(v) if isinstance(v, str) else v).hex()
    if kind == "date":
        return str(v)
    if kind == "time":
        if isinstance(v, str):
            v = datetime.datetime.fromisoformat(v)
        return str((v.replace(tzinfo=None) - EPOCH) // datetime.timedelta(microseconds=1))
    return v


for row in rows():
    print(json.dumps([text(k, v) for k, v in zip(kinds, row, strict=False)]))
