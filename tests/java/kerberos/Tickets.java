import java.security.PrivilegedExceptionAction;
import java.util.Base64;
import javax.security.auth.Subject;
import javax.security.auth.login.LoginContext;
import org.ietf.jgss.GSSContext;
import org.ietf.jgss.GSSManager;
import org.ietf.jgss.GSSName;
import org.ietf.jgss.Oid;

/** Prints, a line each, what a client that logs in by the section Client says first: `Tickets SERVICE@HOST COUNT`. */
public final class Tickets {
    private Tickets() {}

    public static void main(String[] arguments) throws Exception {
        LoginContext login = new LoginContext("Client");
        login.login();
        Subject.doAs(login.getSubject(), (PrivilegedExceptionAction<Void>) () -> {
            GSSManager manager = GSSManager.getInstance();
            GSSName server = manager.createName(arguments[0], GSSName.NT_HOSTBASED_SERVICE);
            for (int n = 0; n < Integer.parseInt(arguments[1]); n++) {
                GSSContext context = manager.createContext(server, new Oid("1.2.840.113554.1.2.2"), null, GSSContext.DEFAULT_LIFETIME);
                context.requestMutualAuth(true);
                System.out.println(Base64.getEncoder().encodeToString(context.initSecContext(new byte[0], 0, 0)));
            }
            return null;
        });
    }
}
