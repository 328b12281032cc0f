"""Prints the rows of an Iceberg table as JSON lines, sorted by their first column: read.py READER FOLDER COLUMN..."""

import glob
import json
import os
import re
import sys
from datetime import UTC, date, datetime, time
from decimal import Decimal


def newest(folder):
    """Finds the newest metadata file. With a catalog, only the catalog knows it: then folder is that file."""
    if folder.endswith(".metadata.json"):
        return folder

    def version(path):
        return int(re.search(r"v?(\d+)", os.path.basename(path)).group(1))

    return max(glob.glob(folder + "/metadata/*.metadata.json"), key=version)


def duckdb(folder, columns):
    sys.path.insert(0, sys.prefix + "/lake")  # make venv has a version there with packaged extensions
    import duckdb

    c = duckdb.connect(config={"autoinstall_known_extensions": "false", "autoload_known_extensions": "false"})
    c.execute("SET enable_progress_bar = false")  # a slow query would print it among the rows
    for name in ("avro", "iceberg"):
        package = __import__("duckdb_extension_" + name)
        (path,) = glob.glob(f"{os.path.dirname(package.__file__)}/extensions/*/{name}.duckdb_extension")
        c.execute(f"LOAD '{path}'")
    source = f"FROM iceberg_scan('{newest(folder)}')"
    types = [row[1] for row in c.execute(f"DESCRIBE SELECT {', '.join(columns)} {source}").fetchall()]
    # Python would need another module for times with a zone.
    chosen = [f"make_timestamp(epoch_us({n}))" if t.endswith("TIME ZONE") else n for n, t in zip(columns, types)]
    return c.execute(f"SELECT {', '.join(chosen)} {source}").fetchall()


def clickhouse(folder, columns):
    import chdb

    os.chdir("/")  # it reads below the current folder only
    settings = ""
    if folder.endswith(".metadata.json"):
        folder, _, name = folder.rpartition("/metadata/")
        settings = f", SETTINGS iceberg_metadata_file_path = 'metadata/{name}'"
    query = f"SELECT {', '.join(columns)} FROM icebergLocal('{folder}'{settings})"
    text = chdb.query(query, "JSONCompactEachRow").bytes()
    return [json.loads(line) for line in text.splitlines()]


def pyiceberg(folder, columns):
    from pyiceberg.catalog import load_catalog
    from pyiceberg.table import StaticTable

    if folder.startswith("["):
        properties, name = json.loads(folder)
        catalog = load_catalog("iceberg", **properties)
        assert name in [".".join(found) for found in catalog.list_tables(name.split(".")[0])]
        table = catalog.load_table(name)
    else:
        table = StaticTable.from_metadata(newest(folder))
    rows = table.scan(selected_fields=tuple(columns)).to_arrow()
    return list(zip(*(rows.column(c).to_pylist() for c in columns)))


def plain(value):
    if isinstance(value, datetime):
        if value.tzinfo:
            value = value.astimezone(UTC).replace(tzinfo=None)
        return value.isoformat(sep=" ")
    if isinstance(value, (date, time, Decimal)):
        return str(value)
    if isinstance(value, bytes):
        return value.hex()
    return value


reader, folder, columns = sys.argv[1], sys.argv[2].rstrip("/"), sys.argv[3:]
rows = [[plain(v) for v in row] for row in globals()[reader](folder, columns)]
for row in sorted(rows, key=lambda r: str(r[0])):
    print(json.dumps(row))
