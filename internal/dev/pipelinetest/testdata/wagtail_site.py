"""A Wagtail site on the PostgreSQL database of the environment.

The argument "page" publishes a new page. Other arguments are Django's commands.
"""

import os
import sys
import uuid

import django
from django.conf import settings
from django.core.management import execute_from_command_line

WAGTAIL = ["contrib.forms", "contrib.redirects", "embeds", "sites", "users", "documents", "images", "search", "admin"]
DJANGO = ["admin", "auth", "contenttypes", "sessions", "messages", "staticfiles", "postgres"]
urlpatterns: list[object] = []


def publish_page() -> None:
    from wagtail.models import Page

    page = Page(title="订单 😀", slug=uuid.uuid4().hex)
    Page.objects.get(depth=2).add_child(instance=page)
    page.save_revision(log_action=True).publish()
    assert Page.objects.get(slug=page.slug).live


settings.configure(
    SECRET_KEY="test",
    ROOT_URLCONF=__name__,
    STATIC_URL="/static/",
    TIME_ZONE="UTC",
    INSTALLED_APPS=[f"wagtail.{a}" for a in WAGTAIL] + ["wagtail", "taggit"] + [f"django.contrib.{a}" for a in DJANGO],
    DATABASES={
        "default": {"ENGINE": "django.db.backends.postgresql"}
        | {key: os.environ[f"DB_{key}"] for key in ("HOST", "PORT", "NAME", "USER", "PASSWORD")}
    },
)
django.setup()
if sys.argv[1] == "page":
    publish_page()
else:
    execute_from_command_line([*sys.argv, "--skip-checks"])
