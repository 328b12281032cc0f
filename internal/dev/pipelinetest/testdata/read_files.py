"""Runs the DuckDB queries of a JSON object, and prints their results under the same names. Bytes are in Base64."""

import importlib
import json
import sys

sys.path.insert(0, sys.prefix + "/lake")
db = importlib.import_module("duckdb").connect(
    config={"autoinstall_known_extensions": "false", "autoload_known_extensions": "false"}
)

tables = {}
for table, query in json.load(sys.stdin).items():
    scan = db.sql(query)
    texts = [f'base64("{c}")' if t == "BLOB" else f'"{c}"::text' for c, t in zip(scan.columns, scan.types)]
    rows = scan.project(", ".join(texts)).fetchall()
    tables[table] = {"columns": scan.columns, "rows": [dict(zip(scan.columns, row)) for row in rows]}
print(json.dumps(tables))
