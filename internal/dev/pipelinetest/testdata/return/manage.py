"""Django's commands for a blog with two migrations. The first argument is postgres or another engine."""

import os
import sys
import tempfile
from pathlib import Path

import pymysql
from django.conf import settings
from django.core.management import execute_from_command_line

HEAD = """from django.db import migrations as m, models as f
key = lambda: ("id", f.AutoField(primary_key=True))
class Migration(m.Migration):
"""
FIRST = """
    operations = [
        m.CreateModel("Post", [key(), ("title", f.CharField(max_length=9)), ("fax", f.IntegerField())]),
        m.CreateModel("Tag", [key()]), m.CreateModel("Old", [key()]),
        m.RunSQL(["INSERT INTO blog_post (title, fax) VALUES ('a', 1)", "INSERT INTO blog_tag VALUES (1)"]),
    ]
"""
SECOND = """
    dependencies = [("blog", "0001")]
    operations = [
        m.AddField("Post", "likes", f.IntegerField(default=3, db_index=True)),
        m.RunSQL("UPDATE blog_post SET likes=likes+fax"), m.RemoveField("Post", "fax"),
        m.RenameField("Post", "title", "name"), m.AlterField("Post", "name", f.CharField(max_length=99, unique=True)),
        m.RenameModel("Tag", "Label"), m.DeleteModel("Old"),
        m.CreateModel("Vote", [key(), ("post", f.ForeignKey("Post", f.CASCADE))]),
    ]
"""

pymysql.install_as_MySQLdb()
database = {key: os.environ[f"DB_{key}"] for key in ("HOST", "PORT", "NAME", "USER", "PASSWORD")}
database["ENGINE"] = "django.db.backends." + ("postgresql" if sys.argv.pop(1) == "postgres" else "mysql")
with tempfile.TemporaryDirectory() as root:
    folder = Path(root, "blog", "migrations")
    folder.mkdir(parents=True)
    for name, text in {"__init__": "", "0001": HEAD + FIRST, "0002": HEAD + SECOND}.items():
        (folder / f"{name}.py").write_text(text)
    sys.path.append(root)
    settings.configure(INSTALLED_APPS=["blog"], DATABASES={"default": database})
    execute_from_command_line()
