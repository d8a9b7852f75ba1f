import javax.jms.Connection;
import javax.jms.DeliveryMode;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Queue;
import javax.jms.Session;
import org.apache.qpid.client.AMQConnectionFactory;

/**
 * A writer and a reader that stay where they are while their broker is killed and started again. The first argument is
 * how many persistent messages are sent, the second after how many "half" is printed. What is read is printed as
 * "text redelivered", until the last has come.
 */
final class Failover {
    private static final String ADDRESS = "failover; {create: always, node: {durable: true}}";
    private static final String PATIENT = "?retries='300'&connectdelay='100'";

    private Failover() {}

    public static void main(String[] arguments) throws Exception {
        int count = Integer.parseInt(arguments[0]);
        int half = Integer.parseInt(arguments[1]);
        Connection writing = connect("");
        Thread writer = new Thread(() -> {
            try {
                write(writing, count, half);
            } catch (Throwable error) {
                error.printStackTrace();
                System.exit(1);
            }
        });
        writer.start();
        read("text " + (count - 1));
        writer.join();
        writing.close();
        System.exit(0);
    }

    private static Connection connect(String options) throws Exception {
        String url = Client.url("guest", "guest", PATIENT, "&failover='singlebroker'" + options);
        Connection connection = new AMQConnectionFactory(url).createConnection();
        connection.start();
        return connection;
    }

    private static void write(Connection connection, int count, int half) throws Exception {
        Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        MessageProducer producer = session.createProducer(session.createQueue(ADDRESS));
        producer.setDeliveryMode(DeliveryMode.PERSISTENT);
        for (int number = 0; number < count; number++) {
            if (number == half) {
                System.out.println("half");
            }
            send(producer, session.createTextMessage("text " + number));
        }
    }

    /** What the client has sent it repeats by itself; what it had not sent yet when the broker went it gives back. */
    private static void send(MessageProducer producer, Message message) {
        boolean sent = false;
        while (!sent) {
            try {
                producer.send(message);
                sent = true;
            } catch (JMSException interrupted) {
                System.err.println("not sent: " + interrupted.getMessage());
            }
        }
    }

    private static void read(String last) throws Exception {
        Connection connection = connect("&maxprefetch='10'");
        Session session = connection.createSession(false, Session.CLIENT_ACKNOWLEDGE);
        Queue queue = session.createQueue(ADDRESS);
        MessageConsumer consumer = session.createConsumer(queue);
        String text;
        do {
            Message message = consumer.receive();
            text = Client.text(message);
            System.out.println(text + " " + message.getJMSRedelivered());
            acknowledge(message);
        } while (!text.equals(last));
        connection.close();
    }

    /** An acknowledgement that was on its way when the broker went is lost; its message comes again. */
    private static void acknowledge(Message message) {
        try {
            message.acknowledge();
        } catch (JMSException lost) {
            System.err.println("acknowledgement lost: " + lost.getMessage());
        }
    }
}
