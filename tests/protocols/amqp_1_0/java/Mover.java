import jakarta.jms.*;
import java.util.ArrayList;
import java.util.List;
import org.apache.qpid.jms.JmsConnectionFactory;

/**
 * Moves messages from "orders" to both "invoices" and "shipments" in transactions, and prints the texts of each committed
 * transaction. It keeps its session and links throughout, so any recovery is the work of the broker or the client library.
 */
final class Mover {
    public static void main(String[] arguments) throws JMSException {
        Connection connection = new JmsConnectionFactory("guest", "guest", arguments[0]).createConnection();
        connection.start();
        Session session = connection.createSession(Session.SESSION_TRANSACTED);
        MessageConsumer orders = session.createConsumer(session.createQueue("orders"));
        MessageProducer invoices = session.createProducer(session.createQueue("invoices"));
        MessageProducer shipments = session.createProducer(session.createQueue("shipments"));
        while (true) {
            try {
                List<String> texts = new ArrayList<>();
                for (Message order = orders.receive(); order != null; order = texts.size() < 5 ? orders.receiveNoWait() : null) {
                    texts.add(order.getBody(String.class));
                    invoices.send(order);
                    shipments.send(order);
                }
                session.commit();
                System.out.println(String.join(" ", texts));
            } catch (JMSException error) {
                System.err.println(error);
                session.rollback();
            }
        }
    }
}
