import jakarta.jms.*;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Enumeration;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.qpid.jms.JmsConnectionFactory;

/** Connections, messages, queues and acknowledgements. */
final class JmsQueues extends JmsFixture {
    private Message echo(Message message) throws JMSException {
        session.createProducer(queue).send(message);
        try (MessageConsumer consumer = session.createConsumer(queue)) {
            return receive(consumer);
        }
    }

    private static List<String> browse(QueueBrowser browser) throws JMSException {
        List<String> texts = new ArrayList<>();
        for (Object message : Collections.list((Enumeration<?>) browser.getEnumeration())) {
            texts.add(((TextMessage) message).getText());
        }
        return texts;
    }

    void testScramLogin() throws Exception {
        connect("amqp.saslMechanisms=SCRAM-SHA-256").createSession();
    }

    void testWrongPassword() {
        fails(JMSSecurityException.class, () -> own(new JmsConnectionFactory("guest", "wrong", url).createConnection()).start());
    }

    void testClientIdIsUniqueUntilItsConnectionCloses() throws Exception {
        fails(InvalidClientIDException.class, () -> connect("jms.clientID=" + name));
        reconnect();
    }

    void testQueueIsCreatedOnDemand() throws Exception {
        send(session.createQueue(name + "-new"), "one", "two");
        expect(session.createQueue("/queues/" + name + "-new"), "one", "two");
    }

    void testMissingQueueIsAnInvalidDestination() throws Exception {
        Queue missing = session.createQueue("/queues/" + name + "-missing");
        fails(InvalidDestinationException.class, () -> session.createProducer(missing));
        fails(InvalidDestinationException.class, () -> session.createConsumer(missing));
        fails(InvalidDestinationException.class, () -> session.createProducer(null).send(missing, session.createMessage()));
    }

    void testFullQueueFailsTheSend() {
        fails(ResourceAllocationException.class, () -> send(session.createQueue(name + "-full"), "hello"));
    }

    void testMessageWithoutBody() throws Exception {
        equal(null, echo(session.createMessage()).getBody(Object.class));
    }

    void testLargeBytesMessage() throws Exception {
        byte[] body = new byte[3_000_000];
        new Random(1).nextBytes(body);
        BytesMessage message = session.createBytesMessage();
        message.writeBytes(body);
        equal(body, echo(message).getBody(byte[].class));
    }

    void testMapStreamAndObjectMessages() throws Exception {
        MapMessage map = session.createMapMessage();
        map.setChar("letter", 'é');
        equal(Map.of("letter", 'é'), echo(map).getBody(Map.class));
        StreamMessage stream = session.createStreamMessage();
        stream.writeShort((short) 7);
        equal((short) 7, ((StreamMessage) echo(stream)).readObject());
        equal(7L, ((ObjectMessage) echo(session.createObjectMessage(7L))).getObject());
    }

    void testHeadersArriveAndCanBeSelected() throws Exception {
        send(queue, "other");
        Message sent = session.createMessage();
        sent.setJMSType("order");
        sent.setJMSCorrelationID("request");
        sent.setJMSReplyTo(topic);
        sent.setStringProperty("JMSXGroupID", "group");
        sent.setIntProperty("JMSXGroupSeq", 3);
        session.createProducer(queue).send(sent, DeliveryMode.PERSISTENT, 7, 3_600_000);
        for (String selector : List.of("JMSType = 'order'", "JMSCorrelationID = 'request'", "JMSPriority = 7", "JMSPriority = 4",
                "JMSXGroupID = 'group'", "JMSXGroupSeq = 3", "JMSMessageID = '" + sent.getJMSMessageID() + "'",
                "text IS NULL AND JMSDeliveryMode = 'PERSISTENT'", "text IS NULL AND JMSTimestamp = " + sent.getJMSTimestamp())) {
            Enumeration<?> selected = session.createBrowser(queue, selector).getEnumeration();
            equal(Map.of(selector, 1), Map.of(selector, Collections.list(selected).size()));
        }
        Message received = receive(session.createConsumer(queue, "text IS NULL"));
        equal(sent.getJMSExpiration(), received.getJMSExpiration());
        equal(List.of(queue, topic, 7), List.of(received.getJMSDestination(), received.getJMSReplyTo(), received.getJMSPriority()));
    }

    void testSelectorLeavesOtherMessages() throws Exception {
        send(queue, "red", "blue", "rose");
        expect(session.createConsumer(queue, "text LIKE 'r%'"), "red", "rose");
        expect(queue, "blue");
    }

    void testBrokerRefusesAnInvalidSelector() throws Exception {
        Session unchecked = connect("jms.validateSelector=false").createSession();
        fails(JMSException.class, () -> unchecked.createConsumer(queue, "text = = 1"));
        expect(unchecked.createConsumer(queue));
    }

    void testBrowserLeavesTheMessages() throws Exception {
        equal(List.of(), browse(session.createBrowser(queue)));
        send(queue, "one", "two", "three");
        equal(List.of("one", "two", "three"), browse(connect("jms.prefetchPolicy.all=2").createSession().createBrowser(queue)));
        receive(session.createConsumer(queue), "one", 1);
    }

    void testConsumerContinuesAfterManyDrains() throws Exception {
        MessageConsumer consumer = session.createConsumer(queue);
        for (int attempt = 0; attempt < 50; attempt++) {
            equal(null, consumer.receive(1));
        }
        send(queue, "hello");
        expect(consumer, "hello");
    }

    void testZeroPrefetchTakesOneMessageAtATime() throws Exception {
        send(queue, "one", "two");
        receive(connect("jms.prefetchPolicy.all=0").createSession().createConsumer(queue), "one", 1);
        expect(queue, "two");
    }

    void testListenerReceivesMoreThanTheSessionWindow() throws Exception {
        MessageProducer producer = session.createProducer(queue);
        producer.setDeliveryMode(DeliveryMode.NON_PERSISTENT);
        for (int number = 0; number < 2500; number++) {
            producer.send(session.createTextMessage("" + number));
        }
        var messages = new LinkedBlockingQueue<Message>();
        connect("jms.prefetchPolicy.all=5000").createSession().createConsumer(queue).setMessageListener(messages::add);
        for (int number = 0; number < 2500; number++) {
            equal("" + number, next(messages).getBody(String.class));
        }
    }

    void testOnlyMessagesThatTheApplicationSawAreRedelivered() throws Exception {
        send(queue, "acknowledged", "seen", "prefetched");
        Session manual = connection.createSession(Session.CLIENT_ACKNOWLEDGE);
        MessageConsumer first = manual.createConsumer(queue);
        receive(first).acknowledge();
        receive(first);
        manual.close();
        MessageConsumer second = session.createConsumer(queue);
        receive(second, "seen", 2);
        receive(second, "prefetched", 1);
    }

    void testRecoverRedelivers() throws Exception {
        send(queue, "hello");
        Session manual = connection.createSession(Session.CLIENT_ACKNOWLEDGE);
        MessageConsumer consumer = manual.createConsumer(queue);
        receive(consumer, "hello", 1);
        manual.recover();
        receive(consumer, "hello", 2).acknowledge();
        manual.close();
        expect(queue);
    }

    void testPresettledProducerAndConsumer() throws Exception {
        Session presettled = connect("jms.presettlePolicy.presettleAll=true").createSession();
        send(presettled, queue, "hello");
        receive(presettled.createConsumer(queue), "hello", 1);
        presettled.close();
        expect(queue);
    }

    void testDeliveryDelay() throws Exception {
        MessageProducer producer = session.createProducer(queue);
        for (long delay : new long[] {3_600_000, 300}) {
            producer.setDeliveryDelay(delay);
            producer.send(session.createTextMessage("after " + delay));
        }
        MessageConsumer consumer = session.createConsumer(queue);
        equal(true, receive(consumer, "after 300", 1).getJMSDeliveryTime() <= System.currentTimeMillis());
        expect(consumer);
    }

    void testRepliesReachTemporaryDestinations() throws Exception {
        Session server = connect().createSession();
        MessageConsumer requests = server.createConsumer(queue);
        for (Destination temporary : List.of(session.createTemporaryQueue(), session.createTemporaryTopic())) {
            MessageConsumer replies = session.createConsumer(temporary);
            Message request = session.createMessage();
            request.setJMSReplyTo(temporary);
            session.createProducer(queue).send(request);
            Destination replyTo = receive(requests).getJMSReplyTo();
            send(server, replyTo, "targeted");
            server.createProducer(null).send(replyTo, server.createTextMessage("anonymous"));
            expect(replies, "targeted", "anonymous");
        }
    }

    void testTemporaryQueueOutlivesItsConsumersUntilItIsDeleted() throws Exception {
        TemporaryQueue temporary = session.createTemporaryQueue();
        expect(temporary);
        send(temporary, "hello");
        expect(temporary, "hello");
        temporary.delete();
        fails(InvalidDestinationException.class, () -> session.createProducer(session.createQueue(temporary.getQueueName())));
    }

    void testSimplifiedApiTellsQueuesFromTopics() throws Exception {
        Topic namesake = session.createTopic(name);
        MessageConsumer subscriber = session.createConsumer(namesake);
        JMSContext context = own(new JmsConnectionFactory("guest", "guest", url).createContext());
        context.createProducer().send(queue, "queue").send(namesake, "topic").send(context.createQueue(name + "-new"), "new");
        expect(queue, "queue");
        expect(subscriber, "topic");
        expect(session.createQueue(name + "-new"), "new");
    }
}
