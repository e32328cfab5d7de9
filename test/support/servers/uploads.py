"""Applications for gunicorn and uvicorn that respond with the method and the size of the body that they have read."""


def wsgi(environ, start_response):
    # Django reads only as much as Content-Length announces.
    size = int(environ.get("CONTENT_LENGTH") or 0) if environ["PATH_INFO"] == "/form" else -1
    body = environ["wsgi.input"].read(size)
    start_response("200 OK", [("Content-Disposition", 'attachment; filename="caf\u00c3\u00a9"')])
    return [f"{environ['REQUEST_METHOD']} {len(body)}".encode()]


async def asgi(scope, receive, send):
    if scope["type"] == "websocket":
        await receive()
        await send({"type": "websocket.accept"})
        while (message := await receive())["type"] != "websocket.disconnect":
            await send({"type": "websocket.send", "text": f"got {message['text']}"})
    elif scope["type"] == "http":
        size = 0
        while (message := await receive()).get("more_body"):
            size += len(message["body"])
        size += len(message["body"])
        cookies = dict(scope["headers"]).get(b"cookie", b"")
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": f"{scope['method']} {size} {len(cookies)}".encode()})
