import javax.jms.JMSException;
import org.apache.qpid.client.AMQConnectionFactory;

/** Tries to come in, for each three arguments as this user, with this password and by this mechanism; says how it went. */
final class Logins {
    private Logins() {}

    public static void main(String[] arguments) throws Exception {
        for (int at = 0; at + 2 < arguments.length; at += 3) {
            String mechanism = "?sasl_mechs='" + arguments[at + 2] + "'";
            String url = Client.url(arguments[at], arguments[at + 1], mechanism, "&failover='nofailover'");
            try {
                new AMQConnectionFactory(url).createConnection().close();
                System.out.println("in");
            } catch (JMSException refused) {
                System.out.println("refused");
            }
        }
        System.exit(0);
    }
}
