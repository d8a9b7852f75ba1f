import java.net.URI;
import java.util.concurrent.locks.LockSupport;
import org.springframework.amqp.AmqpException;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.rabbit.annotation.EnableRabbit;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.config.SimpleRabbitListenerContainerFactory;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.connection.ConnectionFactory;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.rabbit.core.RabbitAdmin;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Spring AMQP, which reconnects by default. */
@Configuration
@EnableRabbit
public class SpringAmqp {
    private static final String QUEUE = "spring";

    public static void main(String[] arguments) throws Exception {
        var context = new AnnotationConfigApplicationContext(SpringAmqp.class);
        var template = new RabbitTemplate(context.getBean(ConnectionFactory.class));
        while (true) {
            var body = Long.toString(System.currentTimeMillis());
            var confirm = new CorrelationData();
            try {
                template.convertAndSend("", QUEUE, (Object) body, confirm);
                if (confirm.getFuture().get().ack()) {
                    System.out.println("confirmed " + body);
                }
            } catch (AmqpException error) {
                System.out.println("not confirmed: " + error);
            }
            Thread.sleep(50);
        }
    }

    @RabbitListener(queues = QUEUE)
    public void receive(String body) {
        LockSupport.parkUntil(Long.parseLong(body) + 1000);
        System.out.println("received " + body);
    }

    @Bean
    Queue queue() {
        return new Queue(QUEUE);
    }

    @Bean
    CachingConnectionFactory connections() {
        var connections = new CachingConnectionFactory(URI.create("amqp://guest:guest@" + System.getenv("BROKER")));
        connections.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.CORRELATED);
        return connections;
    }

    @Bean
    RabbitAdmin admin(ConnectionFactory connections) {
        return new RabbitAdmin(connections);
    }

    @Bean
    SimpleRabbitListenerContainerFactory rabbitListenerContainerFactory(ConnectionFactory connections) {
        var factory = new SimpleRabbitListenerContainerFactory();
        factory.setConnectionFactory(connections);
        return factory;
    }
}
