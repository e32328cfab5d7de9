<?php
// PHP's built-in server, with a route for the path that parse_url returns.
$path = parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH);
if ($path === '/login') {
    echo 'login';
} elseif ($path === '/user') {
    $json = json_decode(file_get_contents('php://input'), true);
    echo json_encode([$_REQUEST['username'] ?? $json['username'] ?? null], JSON_INVALID_UTF8_SUBSTITUTE);
} elseif ($path === '/credentials') {
    echo json_encode([
        $_SERVER['HTTP_X_API_KEY'] ?? null,
        $_SERVER['HTTP_AUTHORIZATION'] ?? null,
        $_COOKIE['sid'] ?? null,
        $_GET['api_key'] ?? null,
    ], JSON_INVALID_UTF8_SUBSTITUTE);
} else {
    http_response_code(404);
}
