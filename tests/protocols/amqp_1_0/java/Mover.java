import jakarta.jms.*;
import java.util.ArrayList;
import java.util.List;
import org.apache.qpid.jms.JmsConnectionFactory;

/**
 * Moves messages from "orders" to both "invoices" and "shipments" in transactions, and prints the texts of each committed
 * transaction. It keeps its session and links unless the client library has reconnected during a transaction.
 */
final class Mover {
    public static void main(String[] arguments) throws JMSException {
        Connection connection = new JmsConnectionFactory("guest", "guest", arguments[0]).createConnection();
        connection.start();
        while (true) {
            try (Session session = connection.createSession(Session.SESSION_TRANSACTED)) {
                move(session);
            } catch (TransactionRolledBackException error) {
                // Qpid JMS never settles what it has received between a reconnection and this error. Closing returns it.
                System.err.println(error);
            }
        }
    }

    private static void move(Session session) throws JMSException {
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
            } catch (TransactionRolledBackException error) {
                throw error;
            } catch (JMSException error) {
                System.err.println(error);
                session.rollback();
            }
        }
    }
}
