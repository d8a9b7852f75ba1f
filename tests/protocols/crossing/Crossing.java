import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Enumeration;
import java.util.Scanner;
import javax.jms.BytesMessage;
import javax.jms.Connection;
import javax.jms.DeliveryMode;
import javax.jms.JMSException;
import javax.jms.MapMessage;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.ObjectMessage;
import javax.jms.Queue;
import javax.jms.Session;
import javax.jms.StreamMessage;
import javax.jms.TextMessage;
import org.apache.qpid.client.AMQConnectionFactory;

/**
 * Sends and receives by JMS what its standard input says. A line is "send", a queue and a kind of message, or "receive"
 * and a queue. The answer to it are lines of a name, a type and a value, with tabs between them, and an empty line.
 */
final class Crossing {
    private static final long COMES = 10_000;
    private static final String UNICODE = "Grüße, 世界 \uD83D\uDEA2";

    private final Session session;

    private Crossing(Session session) {
        this.session = session;
    }

    public static void main(String[] arguments) throws Exception {
        String broker = "tcp://" + System.getenv("BROKER");
        String url = "amqp://guest:guest@clientid/test?brokerlist='" + broker + "'";
        Connection connection = new AMQConnectionFactory(url).createConnection();
        connection.start();
        Crossing crossing = new Crossing(connection.createSession(false, Session.AUTO_ACKNOWLEDGE));
        Scanner lines = new Scanner(System.in, StandardCharsets.UTF_8);
        while (lines.hasNextLine()) {
            String[] words = lines.nextLine().split(" ");
            Queue queue = crossing.session.createQueue(words[1]);
            if (words[0].equals("send")) {
                crossing.send(queue, words[2]);
            } else {
                crossing.receive(queue);
            }
            System.out.write('\n');
            System.out.flush();
        }
        connection.close();
    }

    private void send(Queue queue, String kind) throws JMSException {
        Message message = message(kind);
        message.setJMSCorrelationID("order 7");
        message.setJMSType("quote");
        message.setJMSReplyTo(session.createQueue("answers"));
        message.setStringProperty("JMSXGroupID", "group 1");
        message.setBooleanProperty("a_boolean", true);
        message.setByteProperty("a_byte", (byte) -1);
        message.setShortProperty("a_short", (short) -300);
        message.setIntProperty("an_int", -70_000);
        message.setLongProperty("a_long", -5_000_000_000L);
        message.setFloatProperty("a_float", 1.5f);
        message.setDoubleProperty("a_double", -2.25);
        message.setStringProperty("a_text", UNICODE);
        MessageProducer producer = session.createProducer(queue);
        producer.send(message, DeliveryMode.PERSISTENT, 7, 3_600_000);
        producer.close();
        tell("JMSMessageID", message.getJMSMessageID());
        tell("JMSTimestamp", message.getJMSTimestamp());
    }

    private Message message(String kind) throws JMSException {
        switch (kind) {
            case "text":
                return session.createTextMessage(UNICODE);
            case "bytes":
                BytesMessage bytes = session.createBytesMessage();
                bytes.writeBytes(new byte[] {0, 1, (byte) 255});
                return bytes;
            case "map":
                MapMessage map = session.createMapMessage();
                map.setInt("int", 7);
                map.setString("text", UNICODE);
                return map;
            case "object":
                return session.createObjectMessage(new ArrayList<>(Arrays.asList("a", "b")));
            case "stream":
                StreamMessage stream = session.createStreamMessage();
                stream.writeInt(7);
                return stream;
            case "empty":
                return session.createMessage();
            default:
                throw new IllegalArgumentException("there is no kind " + kind);
        }
    }

    private void receive(Queue queue) throws JMSException {
        MessageConsumer consumer = session.createConsumer(queue);
        Message message = consumer.receive(COMES);
        consumer.close();
        tell("body", body(message));
        tell("JMSMessageID", message.getJMSMessageID());
        tell("JMSTimestamp", message.getJMSTimestamp());
        tell("JMSCorrelationID", message.getJMSCorrelationID());
        tell("JMSType", message.getJMSType());
        tell("JMSDeliveryMode", message.getJMSDeliveryMode());
        tell("JMSPriority", message.getJMSPriority());
        tell("JMSExpiration", message.getJMSExpiration());
        tell("JMSReplyTo", message.getJMSReplyTo() == null ? null : message.getJMSReplyTo().toString());
        for (Enumeration<?> names = message.getPropertyNames(); names.hasMoreElements(); ) {
            String name = (String) names.nextElement();
            tell(name, message.getObjectProperty(name));
        }
    }

    private static Object body(Message message) throws JMSException {
        if (message instanceof TextMessage) {
            return ((TextMessage) message).getText();
        }
        if (message instanceof BytesMessage) {
            byte[] content = new byte[(int) ((BytesMessage) message).getBodyLength()];
            ((BytesMessage) message).readBytes(content);
            return Arrays.toString(content);
        }
        if (message instanceof MapMessage) {
            MapMessage map = (MapMessage) message;
            return "int " + map.getObject("int") + ", text " + map.getObject("text");
        }
        if (message instanceof ObjectMessage) {
            return ((ObjectMessage) message).getObject();
        }
        if (message instanceof StreamMessage) {
            return ((StreamMessage) message).readObject();
        }
        return null;
    }

    private static void tell(String name, Object value) {
        String type = value == null ? "" : value.getClass().getSimpleName();
        byte[] line = (name + "\t" + type + "\t" + value + "\n").getBytes(StandardCharsets.UTF_8);
        System.out.write(line, 0, line.length);
    }
}
