import javax.jms.Connection;
import javax.jms.JMSException;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.qpid.client.AMQAnyDestination;
import org.apache.qpid.client.AMQConnectionFactory;

/**
 * Sends the numbers from 0 on to the queue `q` over a connection that fails over to the same broker, and waits for a message on
 * the queue `done`: Send COUNT.
 */
public class Send {
    /**
     * Messages of which the broker has not said that it has them, at most. The client sends them again when it fails over, and gives
     * up if it is cut once more before it is through: they must fit into what a connection may carry.
     */
    private static final String UNCOMPLETED = "25";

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
        System.setProperty("qpid.session.command_limit", UNCOMPLETED);
        String broker = "tcp://" + System.getenv("BROKER") + "?retries='200'&connectdelay='50'";
        String url = "amqp://guest:guest@sender/test?brokerlist='" + broker
            + "'&failover='singlebroker?cyclecount='100''";
        Connection connection = new AMQConnectionFactory(url).createConnection();
        connection.start();
        Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        MessageProducer producer = session.createProducer(new AMQAnyDestination("ADDR:q; {create: always}"));
        MessageConsumer done = session.createConsumer(new AMQAnyDestination("ADDR:done; {create: always}"));
        // The first call is one that a cut interrupts: better early.
        done.receive(1);
        int count = Integer.parseInt(arguments[0]);
        for (int number = 0; number < count; number++) {
            send(producer, session.createTextMessage(Integer.toString(number)));
        }
        done.receive();
        System.out.println("sent");
        // Closing would be a call that a cut interrupts.
        System.exit(0);
    }

    /**
     * The client gives a message back that it has not begun to send when it fails over. One that finds the connection closed it has
     * noted, and sends it itself.
     */
    private static void send(MessageProducer producer, TextMessage message) throws Exception {
        while (true) {
            try {
                producer.send(message);
                return;
            } catch (JMSException fault) {
                if (fault.getMessage().contains("connection closed")) {
                    return;
                }
                if (!fault.getMessage().contains("before being sent")) {
                    throw fault;
                }
            }
        }
    }
}
