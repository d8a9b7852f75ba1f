import java.util.ArrayList;
import java.util.Enumeration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import javax.jms.Connection;
import javax.jms.Destination;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Queue;
import javax.jms.QueueBrowser;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.qpid.client.AMQConnectionFactory;

/** A connection that is started, and what cases do with it again and again. */
final class Client implements AutoCloseable {
    /** How long a message that must come may take, in milliseconds. */
    static final long COMES = 10_000;
    /** How long it is waited for a message that must not come. */
    static final long DOES_NOT_COME = 300;

    private static final AtomicInteger NAMES = new AtomicInteger();

    private final List<Connection> connections = new ArrayList<>();
    private final String options;
    final Connection connection;
    /** With AUTO_ACKNOWLEDGE. */
    final Session session;

    Client(String options) throws Exception {
        this.options = options;
        connection = connect();
        session = session(Session.AUTO_ACKNOWLEDGE);
    }

    static String url(String user, String password, String brokerOptions, String options) {
        String broker = "tcp://" + System.getenv("BROKER") + brokerOptions;
        return "amqp://" + user + ":" + password + "@clientid/test?brokerlist='" + broker + "'" + options;
    }

    /** One more connection. */
    Connection connect() throws Exception {
        Connection another = new AMQConnectionFactory(url("guest", "guest", "", options)).createConnection();
        connections.add(another);
        another.start();
        return another;
    }

    Session session(int mode) throws JMSException {
        return connection.createSession(false, mode);
    }

    Session transacted() throws JMSException {
        return connection.createSession(true, Session.SESSION_TRANSACTED);
    }

    static String name() {
        // Several runs may share a broker.
        return "case-" + ProcessHandle.current().pid() + "-" + NAMES.incrementAndGet();
    }

    /** A queue that is made when it is used first. */
    Queue queue() throws JMSException {
        return queue("");
    }

    /** The same, declared with arguments: "'name': value, ...". */
    Queue queue(String arguments) throws JMSException {
        String declared = "node: {x-declare: {arguments: {" + arguments + "}}}";
        return session.createQueue(name() + "; {create: always, " + declared + "}");
    }

    void send(Destination destination, String... texts) throws JMSException {
        send(session, destination, texts);
    }

    static void send(Session session, Destination destination, String... texts) throws JMSException {
        MessageProducer producer = session.createProducer(destination);
        for (String text : texts) {
            producer.send(session.createTextMessage(text));
        }
        producer.close();
    }

    /** What a message becomes on its way through a queue. */
    <T extends Message> T through(T message) throws JMSException {
        Queue queue = queue();
        session.createProducer(queue).send(message);
        MessageConsumer consumer = session.createConsumer(queue);
        @SuppressWarnings("unchecked")
        T received = (T) comes(consumer);
        consumer.close();
        return received;
    }

    static Message comes(MessageConsumer consumer) throws JMSException {
        Message message = consumer.receive(COMES);
        Cases.check(message != null, "a message comes");
        return message;
    }

    static void comes(MessageConsumer consumer, String... texts) throws JMSException {
        for (String text : texts) {
            Cases.equal(text, text(comes(consumer)));
        }
    }

    static void isEmpty(MessageConsumer consumer) throws JMSException {
        Message message = consumer.receive(DOES_NOT_COME);
        Cases.check(message == null, "nothing comes any more; it was " + message);
    }

    /** The texts of what is in a queue. */
    static List<String> browse(QueueBrowser browser) throws JMSException {
        List<String> texts = new ArrayList<>();
        Enumeration<?> messages = browser.getEnumeration();
        while (messages.hasMoreElements()) {
            texts.add(text((Message) messages.nextElement()));
        }
        return texts;
    }

    static String text(Message message) throws JMSException {
        return ((TextMessage) message).getText();
    }

    @Override
    public void close() throws JMSException {
        for (Connection each : connections) {
            each.close();
        }
    }
}
