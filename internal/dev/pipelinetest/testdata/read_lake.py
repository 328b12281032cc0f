"""Prints the Iceberg tables in a namespace's folder as JSON, as DuckDB reads them. Bytes are in Base64."""

import importlib
import json
import sys
from pathlib import Path

sys.path.insert(0, sys.prefix + "/lake")
db = importlib.import_module("duckdb").connect(
    config={"autoinstall_known_extensions": "false", "autoload_known_extensions": "false"}
)
for name in ("avro", "iceberg"):
    extension = next(Path(sys.path[0]).glob(f"duckdb_extension_{name}/extensions/*/*.duckdb_extension"))
    db.execute(f"LOAD '{extension}'")

tables = {}
for table in sys.argv[2:]:
    folder = Path(sys.argv[1], table)
    if folder.exists():
        scan = db.sql(f"FROM iceberg_scan('{folder}')")
        texts = [f'base64("{c}")' if t == "BLOB" else f'"{c}"::text' for c, t in zip(scan.columns, scan.types)]
        rows = scan.project(", ".join(texts)).fetchall()
        tables[table] = {"columns": scan.columns, "rows": [dict(zip(scan.columns, row)) for row in rows]}
print(json.dumps(tables))
