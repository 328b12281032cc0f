"""Handlers as they are written for Lambda and Function Compute. They fail for the name "bad"."""

import base64
import json
from typing import Any


def kafka(event: Any, context: Any) -> None:
    for record in event["records"]["shop.people-0"]:
        if json.loads(base64.b64decode(record["value"]))["name"] == "bad":
            raise ValueError("bad in " + context.aws_request_id)


def dts(event: bytes, context: Any) -> None:
    for item in json.loads(event):
        position = item["data"]["schema"]["nameIndex"]["name"]["fieldPosition"]
        if bytes(item["data"]["afterImage"]["values"][position]["data"]["hb"]) == b"bad":
            raise ValueError("bad in " + context.request_id)
