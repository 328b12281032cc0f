"""Usage: django_shop.py URL install|migrate|ROUND

The working directory keeps the project's migrations.
"""

import datetime
import pathlib
import sys
import urllib.parse
import uuid

import django
import pymysql
from django.conf import settings
from django.core.management import call_command

MODELS = """
from django.db import models

class Order(models.Model):
    id = models.UUIDField(primary_key=True)
    owner = models.ForeignKey("auth.User", models.CASCADE)
    paid = models.BooleanField(default=True)
    details = models.JSONField()
    placed = models.DateTimeField(auto_now_add=True)
    delay = models.DurationField()
    address = models.GenericIPAddressField(default="::1")

class Line(models.Model):
    order = models.ForeignKey(Order, models.CASCADE)
    sku = models.CharField(max_length=20, unique=True)
    amount = models.PositiveIntegerField(default=1)
"""
NEXT_MODELS = MODELS.replace("20, unique=True", "40").replace("PositiveInteger", "Integer") + """
    replaces = models.ForeignKey(Order, models.SET_NULL, null=True, related_name="+")
"""

url, action = urllib.parse.urlparse(sys.argv[1]), sys.argv[2]
app = pathlib.Path("shop")
apps = ["django.contrib.contenttypes", "django.contrib.auth", "django.contrib.sessions", "shop"]
if app.exists():  # the second installation numbers its content types and permissions differently
    apps.reverse()
if action in ("install", "migrate"):
    app.mkdir(exist_ok=True)
    (app / "models.py").write_text(MODELS if action == "install" else NEXT_MODELS)

sys.path.insert(0, str(pathlib.Path.cwd()))
pymysql.install_as_MySQLdb()
database = {
    "NAME": url.path[1:], "USER": url.username, "PASSWORD": url.password, "HOST": url.hostname, "PORT": url.port,
}
settings.configure(
    DATABASES={"default": dict(database, ENGINE="django.db.backends." + url.scheme)},
    INSTALLED_APPS=apps,
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
)
django.setup()


def use(turn):
    from django.contrib.auth.models import Permission, User
    from shop.models import Order

    def values(n):
        delay = datetime.timedelta(days=n - 1, microseconds=7)
        return {"id": uuid.uuid5(uuid.NAMESPACE_OID, str(n)), "details": {"size": "Größe", "n": n}, "delay": delay}

    user = User.objects.create(username=f"user{turn}")
    user.user_permissions.add(Permission.objects.get(codename="add_order"))
    Order.objects.create(owner=user, **values(turn)).line_set.create(sku=f"sku{turn}")
    for n in range(turn + 1):
        order = Order.objects.get(paid=True, line__sku=f"sku{n}", **values(n))
        assert order.owner.get_all_permissions() == {"shop.add_order"}


if action in ("install", "migrate"):
    call_command("makemigrations", "shop", verbosity=0)
    call_command("migrate", verbosity=0)
else:
    use(int(action))
