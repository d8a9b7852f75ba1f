import jakarta.jms.*;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import org.apache.qpid.jms.JmsConnectionFactory;

/** A Qpid JMS connection whose client id is the test's name, with a session, a queue and a topic. */
abstract class JmsFixture extends Fixture {
    Connection connection;
    Session session;
    Queue queue;
    Topic topic;

    @Override
    void setUp() throws JMSException {
        connection = connect("jms.clientID=" + name);
        session = connection.createSession();
        queue = session.createQueue(name);
        topic = session.createTopic(name + ".news");
    }

    void reconnect() throws JMSException {
        connection.close();
        setUp();
    }

    Connection connect(String... options) throws JMSException {
        String address = options.length == 0 ? url : url + "?" + String.join("&", options);
        Connection opened = own(new JmsConnectionFactory("guest", "guest", address).createConnection());
        opened.start();
        return opened;
    }

    void send(Destination destination, String... texts) throws JMSException {
        send(session, destination, texts);
    }

    /** Each message also has its text in the property "text", for selectors. */
    static void send(Session session, Destination destination, String... texts) throws JMSException {
        try (MessageProducer producer = session.createProducer(destination)) {
            for (String text : texts) {
                Message message = session.createTextMessage(text);
                message.setStringProperty("text", text);
                producer.send(message);
            }
        }
    }

    static Message receive(MessageConsumer consumer) throws JMSException {
        return Objects.requireNonNull(consumer.receive(TIMEOUT), "no message arrived");
    }

    static Message receive(MessageConsumer consumer, String text, int deliveryCount) throws JMSException {
        Message message = receive(consumer);
        equal(text, message.getBody(String.class));
        equal(deliveryCount, message.getIntProperty("JMSXDeliveryCount"));
        equal(deliveryCount > 1, message.getJMSRedelivered());
        return message;
    }

    /** The texts of the available messages. The client drains the link before it reports that there are no more. */
    static List<String> available(MessageConsumer consumer) throws JMSException {
        List<String> texts = new ArrayList<>();
        for (Message message; (message = consumer.receiveNoWait()) != null; ) {
            texts.add(message.getBody(String.class));
        }
        return texts;
    }

    static void expect(MessageConsumer consumer, String... texts) throws JMSException {
        equal(List.of(texts), available(consumer));
    }

    void expect(Queue source, String... texts) throws JMSException {
        try (MessageConsumer consumer = session.createConsumer(source)) {
            expect(consumer, texts);
        }
    }
}
