import org.apache.qpid.client.AMQConnectionFactory;
import org.apache.qpid.jms.JmsConnectionFactory;

/** Requests and replies between the JMS clients of AMQP 1.0 and 0-10, with the settings of docs/clients/translation.md. */
final class BothJmsClients {
    private static final long TIMEOUT = 30_000;

    private static void equal(Object expected, Object found) {
        if (!expected.equals(found)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }

    public static void main(String[] arguments) throws Exception {
        System.setProperty("qpid.use_legacy_stream_message", "false");
        String address = "127.0.0.1:" + arguments[0];
        var factory = new JmsConnectionFactory("guest", "guest", "amqp://" + address + "?jms.messageIDPolicy.messageIDType=PREFIXED_UUID_STRING");
        var connection = new AMQConnectionFactory("amqp://guest:guest@c/?brokerlist='tcp://" + address + "'").createConnection();
        try (var next = factory.createContext()) {
            connection.start();
            var old = connection.createSession(false, javax.jms.Session.AUTO_ACKNOWLEDGE);
            var toOld = next.createQueue("to-old");
            var nextConsumer = next.createConsumer(next.createQueue("to-next"));
            var request = next.createObjectMessage("order");
            request.setJMSType("Order");
            next.createProducer().send(toOld, request);

            var oldConsumer = old.createConsumer(old.createQueue("ADDR:to-old"));
            var oldProducer = old.createProducer(old.createQueue("ADDR:to-next"));
            var received = (javax.jms.ObjectMessage) oldConsumer.receive(TIMEOUT);
            equal("order", received.getObject());
            equal("Order", received.getJMSType());
            equal(request.getJMSTimestamp(), received.getJMSTimestamp());
            var reply = old.createObjectMessage("invoice");
            reply.setJMSType("Invoice");
            reply.setJMSCorrelationID(received.getJMSMessageID());
            oldProducer.send(reply);

            var answer = (jakarta.jms.ObjectMessage) nextConsumer.receive(TIMEOUT);
            equal("invoice", answer.getObject());
            equal("Invoice", answer.getJMSType());
            equal(request.getJMSMessageID(), answer.getJMSCorrelationID());
            var payment = next.createStreamMessage();
            payment.writeInt(7);
            payment.setJMSCorrelationID(answer.getJMSMessageID());
            next.createProducer().send(toOld, payment);

            var paid = (javax.jms.StreamMessage) oldConsumer.receive(TIMEOUT);
            equal(reply.getJMSMessageID(), paid.getJMSCorrelationID());
            var receipt = old.createStreamMessage();
            receipt.writeInt(paid.readInt());
            oldProducer.send(receipt);
            equal(7, ((jakarta.jms.StreamMessage) nextConsumer.receive(TIMEOUT)).readInt());
        } finally {
            connection.close();
        }
    }
}
