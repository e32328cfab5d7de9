import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.io.PrintWriter;
import org.apache.catalina.Context;
import org.apache.catalina.startup.Tomcat;

/** Tomcat with its default settings and a servlet for each path. */
public class App {
  @SuppressWarnings("serial")
  static class Login extends HttpServlet {
    @Override
    protected void service(HttpServletRequest request, HttpServletResponse response) throws IOException {
      response.getWriter().print("login");
    }
  }

  @SuppressWarnings("serial")
  static class Credentials extends HttpServlet {
    @Override
    protected void service(HttpServletRequest request, HttpServletResponse response) throws IOException {
      String sid = null;
      if (request.getCookies() != null) {
        for (Cookie cookie : request.getCookies()) if (sid == null && cookie.getName().equals("sid")) sid = cookie.getValue();
      }
      PrintWriter out = response.getWriter();
      out.print("[" + json(request.getHeader("X-Api-Key")) + "," + json(request.getHeader("Authorization")) + ",");
      out.print(json(sid) + "," + json(request.getParameter("api_key")) + "]");
    }
  }

  @SuppressWarnings("serial")
  static class User extends HttpServlet {
    @Override
    protected void service(HttpServletRequest request, HttpServletResponse response) throws IOException {
      response.getWriter().print("[" + json(request.getParameter("username")) + "]");
    }
  }

  static String json(String text) {
    return text == null ? "null" : '"' + text.replaceAll("[^\\w ]", "?") + '"';
  }

  public static void main(String[] args) throws Exception {
    Tomcat tomcat = new Tomcat();
    tomcat.setBaseDir(args[0]);
    tomcat.setPort(Integer.parseInt(System.getenv("PORT")));
    tomcat.getConnector().setProperty("address", "127.0.0.1");
    Context context = tomcat.addContext("", null);
    Tomcat.addServlet(context, "login", new Login());
    context.addServletMappingDecoded("/login", "login");
    context.setAllowCasualMultipartParsing(true);
    Tomcat.addServlet(context, "user", new User());
    context.addServletMappingDecoded("/user", "user");
    Tomcat.addServlet(context, "credentials", new Credentials());
    context.addServletMappingDecoded("/credentials", "credentials");
    tomcat.start();
    tomcat.getServer().await();
  }
}
