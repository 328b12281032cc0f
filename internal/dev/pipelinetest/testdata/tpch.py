"""Prints JSON for TestTPCH.

`generate SCALE` prints the tables and queries of DuckDB's extension tpch. `ask SETUP QUERY...` prints the rows of
each query.
"""

import importlib
import json
import sys
from pathlib import Path

sys.path.insert(0, sys.prefix + "/lake")
db = importlib.import_module("duckdb").connect(
    config={"autoinstall_known_extensions": "false", "autoload_known_extensions": "false"}
)


def load(name: str) -> None:
    folder = Path(importlib.import_module(f"duckdb_extension_{name}").__path__[0])
    extension = next(folder.glob("extensions/*/*.duckdb_extension"))
    db.execute(f"LOAD '{extension}'")


def rows(query: str) -> list[list[str]]:
    return [[str(value) for value in row] for row in db.sql(query).fetchall()]


if sys.argv[1] == "generate":
    load("tpch")
    db.execute(f"CALL dbgen(sf={sys.argv[2]})")
    tables = {
        name: {"columns": rows(f"DESCRIBE {name}"), "rows": rows(f"FROM {name}")} for (name,) in rows("SHOW TABLES")
    }
    queries = [query for (query,) in rows("SELECT query FROM tpch_queries() ORDER BY query_nr")]
    print(json.dumps({"tables": tables, "queries": queries}))
else:
    load("avro")
    load("iceberg")
    db.execute(sys.argv[2])
    print(json.dumps([rows(query) for query in sys.argv[3:]]))
