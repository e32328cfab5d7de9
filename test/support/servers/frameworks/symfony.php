<?php
// Symfony's routing behind PHP's built-in server, with index.php as the front controller.
require 'Symfony/Component/HttpFoundation/autoload.php';
require 'Symfony/Component/Routing/autoload.php';

use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\Routing\Exception\ResourceNotFoundException;
use Symfony\Component\Routing\Matcher\UrlMatcher;
use Symfony\Component\Routing\RequestContext;
use Symfony\Component\Routing\Route;
use Symfony\Component\Routing\RouteCollection;

$_SERVER['SCRIPT_NAME'] = $_SERVER['SCRIPT_FILENAME'] = $_SERVER['PHP_SELF'] = '/index.php';
$request = Request::createFromGlobals();
$routes = new RouteCollection();
$routes->add('login', new Route('/login.{_format}', ['_format' => 'html']));
$routes->add('user', new Route('/user'));
$routes->add('credentials', new Route('/credentials'));
try {
    $route = (new UrlMatcher($routes, (new RequestContext())->fromRequest($request)))->matchRequest($request)['_route'];
} catch (ResourceNotFoundException) {
    http_response_code(404);
    exit;
}
if ($route === 'user') {
    $fields = $request->request->all() ?: json_decode($request->getContent(), true);
    exit(json_encode([$fields['username'] ?? null], JSON_INVALID_UTF8_SUBSTITUTE));
}
echo $route === 'login' ? 'login' : json_encode([
    $request->headers->get('X-Api-Key'),
    $request->headers->get('Authorization'),
    $request->cookies->all()['sid'] ?? null,
    $request->query->all()['api_key'] ?? null,
], JSON_INVALID_UTF8_SUBSTITUTE);
