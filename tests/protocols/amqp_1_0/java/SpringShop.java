import jakarta.jms.ConnectionFactory;
import jakarta.jms.Message;
import java.util.Set;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jms.annotation.EnableJms;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.messaging.handler.annotation.Header;
import org.springframework.messaging.handler.annotation.SendTo;

/** A Spring JMS application that knows only the broker's address and a login. None of its queues is declared. */
final class SpringShop extends Fixture {
    private JmsTemplate template;

    @EnableJms
    public static class Application {
        /** Listeners are transacted, as they are by default in Spring Boot. */
        @Bean
        DefaultJmsListenerContainerFactory jmsListenerContainerFactory(ConnectionFactory connections) {
            var factory = new DefaultJmsListenerContainerFactory();
            factory.setConnectionFactory(connections);
            factory.setSessionTransacted(true);
            return factory;
        }
    }

    public static class Billing {
        @JmsListener(destination = "${shop}.orders", concurrency = "2-2")
        @SendTo("${shop}.invoices")
        public String bill(String order, @Header("JMSXDeliveryCount") int attempt) {
            if (order.equals("pears") && attempt < 3) {
                throw new IllegalStateException("a planned failure, which rolls back");
            }
            return order + " at attempt " + attempt;
        }
    }

    @Override
    void setUp() {
        System.setProperty("shop", name);
        ConnectionFactory connections = new JmsConnectionFactory("guest", "guest", url);
        var context = own(new AnnotationConfigApplicationContext());
        context.registerBean(ConnectionFactory.class, () -> connections);
        context.register(Application.class, Billing.class);
        context.refresh();
        template = new JmsTemplate(connections);
        template.setReceiveTimeout(TIMEOUT);
    }

    void testListenerForwardsAndRetries() {
        template.convertAndSend(name + ".orders", "pears");
        template.convertAndSend(name + ".orders", "apples");
        equal(Set.of("apples at attempt 1", "pears at attempt 3"),
                Set.of(template.receiveAndConvert(name + ".invoices"), template.receiveAndConvert(name + ".invoices")));
    }

    void testRequestAndReply() throws Exception {
        Message reply = template.sendAndReceive(name + ".orders", session -> session.createTextMessage("apples"));
        equal("apples at attempt 1", reply.getBody(String.class));
    }
}
