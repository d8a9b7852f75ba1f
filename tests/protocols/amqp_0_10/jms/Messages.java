import java.util.ArrayList;
import java.util.Arrays;
import java.util.Enumeration;
import java.util.List;
import java.util.Random;
import javax.jms.BytesMessage;
import javax.jms.DeliveryMode;
import javax.jms.MapMessage;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.ObjectMessage;
import javax.jms.Queue;
import javax.jms.QueueBrowser;
import javax.jms.StreamMessage;
import javax.jms.TextMessage;

/** All kinds of messages, and all that a message says of itself. */
final class Messages {
    static final String UNICODE = "Grüße, 世界 \uD83D\uDEA2";

    private Messages() {}

    static void addTo(Cases cases) {
        cases.add("text", client -> {
            Cases.equal(UNICODE, client.through(client.session.createTextMessage(UNICODE)).getText());
            Cases.equal("", client.through(client.session.createTextMessage("")).getText());
        });
        cases.add("text of 300 KB", client -> {
            String text = "ü".repeat(150_000);
            Cases.equal(text, client.through(client.session.createTextMessage(text)).getText());
        });
        cases.add("message without a body", client -> {
            Message message = client.session.createMessage();
            message.setStringProperty("colour", "red");
            Cases.equal("red", client.through(message).getStringProperty("colour"));
        });
        cases.add("map", Messages::map);
        cases.add("bytes", Messages::bytes);
        cases.add("bytes of 20 MB", client -> largeBytes(client, 20_000_000));
        cases.add("stream", Messages::stream);
        cases.add("object", client -> {
            ArrayList<String> list = new ArrayList<>(Arrays.asList("a", UNICODE));
            ObjectMessage received = client.through(client.session.createObjectMessage(list));
            Cases.equal(list, received.getObject());
        });
        cases.add("header fields", Messages::headerFields);
        cases.add("correlation id of bytes", client -> {
            TextMessage message = client.session.createTextMessage("x");
            byte[] id = {0, 1, (byte) 200, (byte) 255};
            message.setJMSCorrelationIDAsBytes(id);
            Cases.check(Arrays.equals(id, client.through(message).getJMSCorrelationIDAsBytes()), "the id comes back");
        });
        cases.add("properties", Messages::properties);
        cases.add("group of messages", client -> {
            TextMessage message = client.session.createTextMessage("x");
            message.setStringProperty("JMSXGroupID", "orders");
            message.setIntProperty("JMSXGroupSeq", 7);
            TextMessage received = client.through(message);
            Cases.equal("orders", received.getStringProperty("JMSXGroupID"));
            Cases.equal(7, received.getIntProperty("JMSXGroupSeq"));
        });
        cases.add("user id", client -> {
            TextMessage received = client.through(client.session.createTextMessage("x"));
            Cases.equal("guest", received.getStringProperty("JMSXUserID"));
        });
        cases.add("expiry", Messages::expiry);
        cases.add("priorities", Messages::priorities);
    }

    private static void map(Client client) throws Exception {
        MapMessage message = client.session.createMapMessage();
        message.setBoolean("boolean", true);
        message.setByte("byte", (byte) -1);
        message.setShort("short", (short) -300);
        message.setInt("int", -70_000);
        message.setLong("long", -5_000_000_000L);
        message.setFloat("float", 1.5f);
        message.setDouble("double", -2.25);
        message.setString("text", UNICODE);
        message.setBytes("bytes", new byte[] {0, (byte) 255});
        message.setObject("nothing", null);
        MapMessage received = client.through(message);
        Cases.equal(true, received.getObject("boolean"));
        Cases.equal((byte) -1, received.getObject("byte"));
        Cases.equal((short) -300, received.getObject("short"));
        Cases.equal(-70_000, received.getObject("int"));
        Cases.equal(-5_000_000_000L, received.getObject("long"));
        Cases.equal(1.5f, received.getObject("float"));
        Cases.equal(-2.25, received.getObject("double"));
        Cases.equal(UNICODE, received.getObject("text"));
        Cases.check(Arrays.equals(new byte[] {0, (byte) 255}, received.getBytes("bytes")), "bytes come back");
        Cases.check(received.itemExists("nothing"), "there is the item without a value");
        Cases.equal(null, received.getObject("nothing"));
        Cases.check(!received.itemExists("other"), "there is no other item");
    }

    private static void bytes(Client client) throws Exception {
        BytesMessage message = client.session.createBytesMessage();
        message.writeBoolean(true);
        message.writeInt(42);
        message.writeUTF(UNICODE);
        message.writeDouble(-2.25);
        BytesMessage received = client.through(message);
        Cases.equal(true, received.readBoolean());
        Cases.equal(42, received.readInt());
        Cases.equal(UNICODE, received.readUTF());
        Cases.equal(-2.25, received.readDouble());
        Cases.equal(0L, client.through(client.session.createBytesMessage()).getBodyLength());
    }

    private static void largeBytes(Client client, int length) throws Exception {
        byte[] content = new byte[length];
        new Random(1).nextBytes(content);
        BytesMessage message = client.session.createBytesMessage();
        message.writeBytes(content);
        BytesMessage received = client.through(message);
        Cases.equal((long) length, received.getBodyLength());
        byte[] found = new byte[length];
        received.readBytes(found);
        Cases.check(Arrays.equals(content, found), "the bytes come back");
    }

    private static void stream(Client client) throws Exception {
        StreamMessage message = client.session.createStreamMessage();
        List<Object> values =
                Arrays.asList(true, (byte) 1, (short) 2, 3, 4L, 1.5f, 2.5, 'c', UNICODE, null);
        for (Object value : values) {
            message.writeObject(value);
        }
        StreamMessage received = client.through(message);
        for (Object value : values) {
            Cases.equal(value, received.readObject());
        }
    }

    private static void headerFields(Client client) throws Exception {
        Queue queue = client.queue();
        MessageProducer producer = client.session.createProducer(queue);
        MessageConsumer consumer = client.session.createConsumer(queue);
        for (int mode : new int[] {DeliveryMode.PERSISTENT, DeliveryMode.NON_PERSISTENT}) {
            TextMessage message = client.session.createTextMessage("x");
            message.setJMSCorrelationID("order 7");
            message.setJMSType("quote");
            message.setJMSReplyTo(queue);
            long before = System.currentTimeMillis();
            producer.send(message, mode, 7, 3_600_000);
            Message received = Client.comes(consumer);
            Cases.equal(message.getJMSMessageID(), received.getJMSMessageID());
            Cases.check(received.getJMSMessageID().startsWith("ID:"), "it has an id");
            Cases.equal("order 7", received.getJMSCorrelationID());
            Cases.equal("quote", received.getJMSType());
            Cases.equal(mode, received.getJMSDeliveryMode());
            Cases.equal(7, received.getJMSPriority());
            Cases.equal(false, received.getJMSRedelivered());
            Cases.equal(message.getJMSTimestamp(), received.getJMSTimestamp());
            long expires = received.getJMSExpiration() - before;
            Cases.check(3_590_000 < expires && expires < 3_610_000, "it expires in an hour, not in " + expires);
            client.session.createProducer(received.getJMSReplyTo()).send(client.session.createTextMessage("y"));
            Client.comes(consumer, "y");
        }
    }

    private static void properties(Client client) throws Exception {
        TextMessage message = client.session.createTextMessage("x");
        message.setBooleanProperty("a_boolean", true);
        message.setByteProperty("a_byte", (byte) -1);
        message.setShortProperty("a_short", (short) -300);
        message.setIntProperty("an_int", -70_000);
        message.setLongProperty("a_long", -5_000_000_000L);
        message.setFloatProperty("a_float", 1.5f);
        message.setDoubleProperty("a_double", -2.25);
        message.setStringProperty("a_text", UNICODE);
        TextMessage received = client.through(message);
        for (Enumeration<?> names = message.getPropertyNames(); names.hasMoreElements(); ) {
            String name = (String) names.nextElement();
            Cases.equal(message.getObjectProperty(name), received.getObjectProperty(name));
        }
        Cases.equal((short) -300, received.getObjectProperty("a_short"));
        Cases.equal(UNICODE, received.getObjectProperty("a_text"));
    }

    private static void expiry(Client client) throws Exception {
        Queue queue = client.queue();
        MessageProducer producer = client.session.createProducer(queue);
        producer.send(client.session.createTextMessage("old"), DeliveryMode.PERSISTENT, 4, 20);
        producer.send(client.session.createTextMessage("new"));
        QueueBrowser browser = client.session.createBrowser(queue);
        long latest = System.currentTimeMillis() + Client.COMES;
        List<String> left;
        do {
            left = Client.browse(browser);
            Cases.check(System.currentTimeMillis() < latest, "the old message expires; there are " + left);
        } while (!left.equals(List.of("new")));
        browser.close();
        MessageConsumer consumer = client.session.createConsumer(queue);
        Client.comes(consumer, "new");
        Client.isEmpty(consumer);
    }

    private static void priorities(Client client) throws Exception {
        Queue queue = client.queue("'qpid.priorities': 10");
        MessageProducer producer = client.session.createProducer(queue);
        for (int priority : new int[] {1, 9, 4, 9, 0}) {
            producer.send(client.session.createTextMessage("p" + priority), DeliveryMode.PERSISTENT, priority, 0);
        }
        Client.comes(client.session.createConsumer(queue), "p9", "p9", "p4", "p1", "p0");
    }
}
