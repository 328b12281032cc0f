import pyarrow.compute as pc

from millrace.arrow import on_rows, with_column


@on_rows(name="rows")
def handle(rows):
    if rows.schema.metadata[b"table"] != b"people":
        return rows
    if 13 in rows["id"].to_pylist():
        raise ValueError("unlucky")
    rows = rows.filter(pc.field("id") != 7).drop_columns("phone")
    rows = with_column(rows, "email", pc.utf8_lower(rows["email"]))
    rows = with_column(rows, "twice", pc.add(rows["price"], rows["price"]))
    return with_column(rows, "year", pc.year(rows["at"]))
