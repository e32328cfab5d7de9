# Rails' router and controllers on WEBrick.
require "action_controller"
require "rack/handler/webrick"

class AppController < ActionController::API
  def login
    render plain: "login"
  end

  def user
    render json: [params["username"]]
  end

  def destroy
    render plain: params["id"]
  end

  def credentials
    read = [request.headers["X-Api-Key"], request.headers["Authorization"], request.cookies["sid"], params["api_key"]]
    render json: read.map { |value| value.to_s.scrub }
  end
end

routes = ActionDispatch::Routing::RouteSet.new
routes.draw do
  match "/login", to: "app#login", via: :all
  match "/user", to: "app#user", via: :all
  delete "/users/:id", to: "app#destroy"
  match "/credentials", to: "app#credentials", via: :all
end
Rack::Handler::WEBrick.run(routes, Host: "127.0.0.1", Port: ENV["PORT"], AccessLog: [])
