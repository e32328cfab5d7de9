"""A WSGI application on the server of Python's standard library."""

import json
import os
from http.cookies import CookieError, SimpleCookie
from urllib.parse import parse_qs
from wsgiref.simple_server import make_server


def application(environ, start_response):
    path = environ["PATH_INFO"]
    start_response("200 OK" if path in ("/login", "/user", "/credentials") else "404 Not Found", [])
    if path == "/login":
        return [b"login"]
    if path == "/user":
        content = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
        try:
            user = json.loads(content).get("username")
        except (ValueError, AttributeError):
            user = parse_qs(content.decode(errors="replace")).get("username", [None])[-1]
        return [json.dumps([user]).encode()]
    if path != "/credentials":
        return [b""]
    try:
        cookies = SimpleCookie(environ.get("HTTP_COOKIE", ""))
    except CookieError:
        cookies = {}
    sid = cookies["sid"].value if "sid" in cookies else None
    # Uses the last of repeated parameters, like Django.
    parameter = parse_qs(environ["QUERY_STRING"]).get("api_key", [None])[-1]
    read = [environ.get("HTTP_X_API_KEY"), environ.get("HTTP_AUTHORIZATION"), sid, parameter]
    return [json.dumps(read).encode()]


make_server("127.0.0.1", int(os.environ["PORT"]), application).serve_forever()
