import com.rabbitmq.client.amqp.*;
import com.rabbitmq.client.amqp.Publisher.Status;
import com.rabbitmq.client.amqp.impl.AmqpEnvironmentBuilder;
import java.net.URI;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** RabbitMQ's Java client for AMQP 1.0. */
final class RabbitMq extends Fixture {
    private static final Environment ENVIRONMENT = new AmqpEnvironmentBuilder().build();

    private record Delivery(Consumer.Context context, Message message) {}

    private final BlockingQueue<Delivery> deliveries = new LinkedBlockingQueue<>();
    private Connection connection;
    private Management management;
    private Publisher anonymous;

    @Override
    void setUp() {
        connection = connect("guest");
        management = connection.management();
        anonymous = connection.publisherBuilder().build();
    }

    private Connection connect(String password) {
        return own(ENVIRONMENT.connectionBuilder().uri(url.replace("//", "//guest:" + password + "@") + "/%2f").build());
    }

    private static Status publish(Publisher publisher, Message message) throws InterruptedException {
        var outcomes = new LinkedBlockingQueue<Status>();
        publisher.publish(message, context -> outcomes.add(context.status()));
        return next(outcomes);
    }

    private void send(String queue, String... texts) throws InterruptedException {
        for (String text : texts) {
            equal(Status.ACCEPTED, publish(anonymous, anonymous.message(text.getBytes()).toAddress().queue(queue).message()));
        }
    }

    private ConsumerBuilder consumer(String queue) {
        return connection.consumerBuilder().queue(queue).messageHandler((context, message) -> deliveries.add(new Delivery(context, message)));
    }

    private Delivery receive(String text) throws InterruptedException {
        Delivery delivery = next(deliveries);
        equal(text, new String(delivery.message.body()));
        return delivery;
    }

    void testDefaultLoginAndDelayedRetry() throws Exception {
        connection = own(ENVIRONMENT.connectionBuilder().port(URI.create(url).getPort()).build());
        consumer(name).build();
        send(name, "later");
        Delivery first = receive("later");
        long due = System.currentTimeMillis() + 300;
        first.context.delayedRetry(Duration.ofMillis(300));
        receive("later").context.accept();
        equal(true, System.currentTimeMillis() >= due);
    }

    void testStreamOptions() throws Exception {
        String stream = name + "-stream";
        management.queue(stream).stream().maxAge(Duration.ofDays(1)).queue().declare();
        for (int number = 0; number < 4; number++) {
            String kind = number % 2 == 0 ? "even" : "odd";
            Message message = anonymous.message(("m" + number).getBytes()).subject(kind).property("n", number);
            equal(Status.ACCEPTED, publish(anonymous, message.annotation("x-stream-filter-value", kind).toAddress().queue(stream).message()));
        }
        List<java.util.function.Consumer<ConsumerBuilder.StreamOptions>> selectingTheLast = List.of(
                options -> options.offset(ConsumerBuilder.StreamOffsetSpecification.LAST),
                options -> options.offset(3),
                options -> options.offset(2).filterValues("odd").filterMatchUnfiltered(true),
                options -> options.offset("1h").filter().subject("odd").property("n", 3),
                options -> options.offset(java.time.Instant.EPOCH).filter().sql("n > 1 AND p.subject LIKE 'o%'"));
        for (var configure : selectingTheLast) {
            ConsumerBuilder builder = consumer(stream);
            configure.accept(builder.stream());
            try (Consumer consumer = builder.build()) {
                Delivery delivery = receive("m3");
                equal(3L, delivery.message.annotation("x-stream-offset"));
                delivery.context.accept();
            }
        }
    }

    void testWrongPassword() {
        fails(AmqpException.AmqpSecurityException.class, () -> connect("wrong"));
    }

    void testQuorumQueueIsDeclaredPurgedAndDeleted() throws Exception {
        String queue = name + " é/+";
        Management.QueueInfo info = management.queue(queue).quorum().deliveryLimit(3).queue().declare();
        equal(List.of(queue, Management.QueueType.QUORUM, true), List.of(info.name(), info.type(), info.durable()));
        equal(true, info.members().contains(info.leader()));
        send(queue, "one", "two");
        equal(2L, management.queueInfo(queue).messageCount());
        equal(2L, management.queuePurge(queue).messageCount());
        management.queueDelete(queue);
        fails(AmqpException.AmqpEntityDoesNotExistException.class, () -> management.queueInfo(queue));
    }

    void testExclusiveQueueWithAGeneratedName() throws Exception {
        Management.QueueInfo info = management.queue().exclusive(true).autoDelete(true).declare();
        equal(true, info.exclusive() && info.autoDelete());
        Connection other = connect("guest");
        fails(AmqpException.class, () -> other.consumerBuilder().queue(info.name()).messageHandler((context, message) -> {}).build());
        consumer(info.name()).build();
        send(info.name(), "hello");
        receive("hello").context.accept();
    }

    void testConflictingDeclaration() {
        fails(AmqpException.class, () -> management.queue(name).maxLength(1).declare());
        equal(name, management.queueInfo(name).name());
    }

    void testMissingQueueAndExchange() {
        var missing = AmqpException.AmqpEntityDoesNotExistException.class;
        fails(missing, () -> consumer(name + "-missing").build());
        fails(missing, () -> connection.publisherBuilder().queue(name + "-missing").build());
        fails(missing, () -> connection.publisherBuilder().exchange(name).build());
    }

    void testBindingWithArguments() throws Exception {
        management.exchange(name).type(Management.ExchangeType.HEADERS).declare();
        for (Object size : List.of("large", 7, 8L)) {
            management.binding().sourceExchange(name).destinationQueue(name).key("a b").argument("size", size).bind();
        }
        for (Object size : List.of(7, 8L)) {
            management.unbind().sourceExchange(name).destinationQueue(name).key("a b").argument("size", size).unbind();
        }
        Publisher publisher = connection.publisherBuilder().exchange(name).build();
        equal(Status.ACCEPTED, publish(publisher, publisher.message().property("size", "large")));
        equal(Status.RELEASED, publish(publisher, publisher.message().property("size", 7)));
        equal(Status.RELEASED, publish(publisher, publisher.message().property("size", 8L)));
        management.exchangeDelete(name);
    }

    void testFullQueueRejects() throws Exception {
        Publisher publisher = connection.publisherBuilder().queue(name + "-full").build();
        equal(Status.REJECTED, publish(publisher, publisher.message()));
    }

    void testRequeueAndDiscardWithAnnotations() throws Exception {
        send(name, "hello");
        consumer(name).build();
        consumer(name + "-dead").build();
        receive("hello").context.requeue();
        receive("hello").context.requeue(Map.of("x-opt-try", 2));
        receive("hello").context.discard(Map.of("x-opt-reason", "invalid"));
        Delivery dead = receive("hello");
        equal(name + "-dead", dead.message.annotation("x-routing-key"));
        equal(2, dead.message.annotation("x-opt-try"));
        equal("invalid", dead.message.annotation("x-opt-reason"));
        dead.context.accept();
    }

    void testBatchIsSettledAsARange() throws Exception {
        send(name, "1", "2", "3");
        consumer(name).build();
        consumer(name + "-dead").build();
        List<Delivery> received = List.of(receive("1"), receive("2"), receive("3"));
        Consumer.BatchContext batch = received.get(0).context.batch(3);
        received.forEach(delivery -> batch.add(delivery.context));
        batch.discard();
        for (String text : List.of("1", "2", "3")) {
            receive(text).context.accept();
        }
    }

    void testPauseWithdrawsTheCredit() throws Exception {
        Consumer consumer = consumer(name).build();
        consumer.pause();
        send(name, "hello");
        equal(1L, management.queueInfo(name).messageCount());
        consumer.unpause();
        receive("hello").context.accept();
    }

    void testConsumerPriority() throws Exception {
        consumer(name).priority(1).messageHandler((context, message) -> context.accept()).build();
        consumer(name).priority(5).build();
        equal(2, management.queueInfo(name).consumerCount());
        for (String text : List.of("1", "2", "3")) {
            send(name, text);
            receive(text).context.accept();
        }
    }

    void testDeletingTheQueueClosesItsConsumer() throws Exception {
        var changes = new LinkedBlockingQueue<Resource.Context>();
        consumer(name).listeners(changes::add).build();
        management.queueDelete(name);
        Resource.Context change;
        do {
            change = next(changes);
        } while (change.currentState() != Resource.State.CLOSED);
        equal(AmqpException.AmqpEntityDoesNotExistException.class, change.failureCause().getClass());
    }

    void testRequesterUsesDirectReplyTo() throws Exception {
        connect("guest").responderBuilder().requestQueue(name).handler((context, request) -> context.message(request.body())
                .property("direct", request.replyTo().contains("amq.rabbitmq.reply-to"))
                .property("alive", context.isRequesterAlive(request))).build();
        Requester requester = connection.requesterBuilder().requestAddress().queue(name).requester().build();
        Message reply = requester.publish(requester.message("hello".getBytes())).get(TIMEOUT, TimeUnit.MILLISECONDS);
        equal(List.of("hello", true, true), List.of(new String(reply.body()), reply.property("direct"), reply.property("alive")));
    }
}
