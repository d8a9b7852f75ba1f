import java.util.Scanner;
import java.util.concurrent.TimeUnit;
import org.springframework.amqp.core.Binding;
import org.springframework.amqp.core.BindingBuilder;
import org.springframework.amqp.core.DirectExchange;
import org.springframework.amqp.core.ExchangeBuilder;
import org.springframework.amqp.core.Message;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.amqp.rabbit.annotation.EnableRabbit;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.config.RetryInterceptorBuilder;
import org.springframework.amqp.rabbit.config.SimpleRabbitListenerContainerFactory;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.connection.ConnectionFactory;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.rabbit.core.RabbitAdmin;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.retry.RejectAndDontRequeueRecoverer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/**
 * Spring AMQP: sends each line of its input as an order, and says what became of it. An order that begins with "bad" is tried
 * again, and then goes to the dead letters. One that begins with "later" passes a delayed exchange.
 */
@Configuration
@EnableRabbit
public class Shop {
    private static final String ORDERS = "orders";
    private static final String DEAD = "orders.dead";
    private static final String LATER = "orders.later";

    public static void main(String[] arguments) throws Exception {
        try (var context = new AnnotationConfigApplicationContext(Shop.class)) {
            var template = context.getBean(RabbitTemplate.class);
            var lines = new Scanner(System.in);
            while (lines.hasNextLine()) {
                var order = lines.nextLine();
                var confirm = new CorrelationData();
                if (order.startsWith("later")) {
                    template.convertAndSend(LATER, ORDERS, order, Shop::delayed, confirm);
                } else {
                    template.convertAndSend("", ORDERS, (Object) order, confirm);
                }
                if (confirm.getFuture().get(30, TimeUnit.SECONDS).ack()) {
                    say("confirmed " + order);
                }
            }
        }
    }

    private static Message delayed(Message message) {
        message.getMessageProperties().setDelayLong(300L);
        return message;
    }

    @RabbitListener(queues = ORDERS)
    public void take(String order, Message message) {
        Long delay = message.getMessageProperties().getReceivedDelayLong();
        say("taken " + order + (delay == null ? "" : " after " + Math.abs(delay) + " ms"));
        if (order.startsWith("bad")) {
            throw new IllegalArgumentException(order);
        }
    }

    @RabbitListener(queues = DEAD)
    public void bury(String order, Message message) {
        var death = message.getMessageProperties().getXDeathHeader().get(0);
        say("dead " + order + ": " + death.get("reason") + " from " + death.get("queue"));
    }

    private static synchronized void say(String line) {
        System.out.println(line);
    }

    @Bean
    Queue orders() {
        return QueueBuilder.durable(ORDERS).deadLetterExchange("").deadLetterRoutingKey(DEAD).build();
    }

    @Bean
    DirectExchange later() {
        return ExchangeBuilder.directExchange(LATER).delayed().build();
    }

    @Bean
    Binding laterToOrders() {
        return BindingBuilder.bind(orders()).to(later()).with(ORDERS);
    }

    @Bean
    Queue dead() {
        return new Queue(DEAD);
    }

    @Bean
    CachingConnectionFactory connections() {
        var connections = new CachingConnectionFactory("127.0.0.1", Integer.getInteger("port"));
        connections.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.CORRELATED);
        return connections;
    }

    @Bean
    RabbitAdmin admin(ConnectionFactory connections) {
        return new RabbitAdmin(connections);
    }

    @Bean
    RabbitTemplate template(ConnectionFactory connections) {
        return new RabbitTemplate(connections);
    }

    /** As Spring Boot makes it when its retries are turned on. */
    @Bean
    SimpleRabbitListenerContainerFactory rabbitListenerContainerFactory(ConnectionFactory connections) {
        var factory = new SimpleRabbitListenerContainerFactory();
        factory.setConnectionFactory(connections);
        factory.setAdviceChain(RetryInterceptorBuilder.stateless()
                .maxRetries(2)
                .backOffOptions(10, 1, 10)
                .recoverer(new RejectAndDontRequeueRecoverer())
                .build());
        return factory;
    }
}
