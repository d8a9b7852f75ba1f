import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import javax.jms.Connection;
import javax.jms.JMSException;
import javax.jms.MessageConsumer;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.qpid.client.AMQAnyDestination;
import org.apache.qpid.client.AMQConnection;
import org.apache.qpid.client.AMQConnectionFactory;
import org.apache.qpid.jms.ConnectionListener;

/**
 * Receives from the queue `q` over a connection that fails over to the same broker, until all numbers below COUNT have come:
 * Receive COUNT. Each line is a number, with a star if it may have been delivered before.
 */
public class Receive {
    /** A connection that takes longer to come back, in seconds, is a fault. */
    private static final long RECONNECTS = 30;

    public static void main(String[] arguments) {
        try {
            run(arguments);
        } catch (Exception fault) {
            // Threads of the client would keep the process alive.
            fault.printStackTrace();
            System.exit(1);
        }
    }

    private static void run(String[] arguments) throws Exception {
        String broker = "tcp://" + System.getenv("BROKER") + "?retries='200'&connectdelay='50'";
        String url = "amqp://guest:guest@receiver/test?brokerlist='" + broker
            + "'&failover='singlebroker?cyclecount='100''&maxprefetch='100'";
        Connection connection = new AMQConnectionFactory(url).createConnection();
        Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        MessageConsumer consumer = session.createConsumer(new AMQAnyDestination("ADDR:q; {create: always}"));
        Reconnected reconnected = new Reconnected();
        ((AMQConnection) connection).setConnectionListener(reconnected);
        connection.start();
        int count = Integer.parseInt(arguments[0]);
        Set<Integer> seen = new HashSet<>();
        while (true) {
            TextMessage message = receive(consumer, reconnected, seen.size() < count ? 0 : 1000);
            if (message == null) {
                break;
            }
            seen.add(Integer.parseInt(message.getText()));
            System.out.println(message.getText() + (message.getJMSRedelivered() ? "*" : ""));
        }
        connection.close();
    }

    /** A call that meets a socket which has just been cut says so; the next one has the new connection. */
    private static TextMessage receive(MessageConsumer consumer, Semaphore reconnected, long patience)
            throws Exception {
        while (true) {
            reconnected.drainPermits();
            try {
                return (TextMessage) consumer.receive(patience);
            } catch (JMSException fault) {
                boolean cut = fault.getMessage().contains("is closed");
                if (!cut || !reconnected.tryAcquire(RECONNECTS, TimeUnit.SECONDS)) {
                    throw fault;
                }
            }
        }
    }

    /** Counts how often a connection has come back. */
    private static final class Reconnected extends Semaphore implements ConnectionListener {
        private static final long serialVersionUID = 1;

        Reconnected() {
            super(0);
        }

        @Override
        public void bytesSent(long count) {}

        @Override
        public void bytesReceived(long count) {}

        @Override
        public boolean preFailover(boolean redirect) {
            return true;
        }

        @Override
        public boolean preResubscribe() {
            return true;
        }

        @Override
        public void failoverComplete() {
            release();
        }
    }
}
