import jakarta.jms.*;

/** Transacted sessions. */
final class JmsTransactions extends JmsFixture {
    private Session transacted;

    @Override
    void setUp() throws JMSException {
        super.setUp();
        transacted = connection.createSession(Session.SESSION_TRANSACTED);
    }

    void testEmptyTransactions() throws Exception {
        transacted.commit();
        transacted.rollback();
    }

    void testOnlyCommittedMessagesArrive() throws Exception {
        send(transacted, queue, "rolled back");
        transacted.rollback();
        send(transacted, queue, "one", "two");
        expect(queue);
        transacted.commit();
        expect(queue, "one", "two");
    }

    void testRollbackRedeliversInOrder() throws Exception {
        send(queue, "one", "two", "prefetched");
        MessageConsumer consumer = transacted.createConsumer(queue);
        for (int count = 1; count <= 3; count++) {
            transacted.rollback();
            receive(consumer, "one", count);
            receive(consumer, "two", count);
        }
        receive(consumer, "prefetched", 1);
        transacted.commit();
        transacted.close();
        expect(queue);
    }

    void testMessageMovesFromAQueueToSubscriptions() throws Exception {
        MessageConsumer plain = session.createConsumer(topic), durable = session.createDurableConsumer(topic, "s");
        send(queue, "hello");
        transacted.createProducer(topic).send(receive(transacted.createConsumer(queue)));
        expect(plain);
        transacted.commit();
        transacted.close();
        expect(plain, "hello");
        expect(durable, "hello");
        expect(queue);
    }

    void testTopicWithoutSubscribersDoesNotFailTheCommit() throws Exception {
        send(transacted, topic, "hello");
        transacted.commit();
    }

    void testCommitAfterTheConsumerIsClosed() throws Exception {
        send(queue, "one", "two");
        try (MessageConsumer consumer = transacted.createConsumer(queue)) {
            receive(consumer);
        }
        transacted.commit();
        transacted.close();
        expect(queue, "two");
    }

    void testClosingTheConnectionRollsBack() throws Exception {
        send(queue, "consumed");
        receive(transacted.createConsumer(queue));
        send(transacted, queue, "published");
        reconnect();
        MessageConsumer consumer = session.createConsumer(queue);
        receive(consumer, "consumed", 2);
        expect(consumer);
    }

    void testFullQueueFailsTheCommit() throws Exception {
        send(transacted, queue, "rolled back");
        send(transacted, session.createQueue(name + "-full"), "refused");
        // Qpid JMS reports the standard's condition for a rollback as a JmsTransactionInDoubtException.
        equal(true, fails(JMSException.class, transacted::commit).getMessage().contains("amqp:transaction:rollback"));
        send(transacted, queue, "following");
        transacted.commit();
        expect(queue, "following");
    }

    void testRedeliveryPolicyDeadLetters() throws Exception {
        send(queue, "poison");
        Session limited = connect("jms.redeliveryPolicy.maxRedeliveries=0").createSession(Session.SESSION_TRANSACTED);
        MessageConsumer consumer = limited.createConsumer(queue);
        receive(consumer);
        limited.rollback();
        expect(consumer);
        equal("poison", receive(session.createConsumer(session.createQueue(name + "-dead"))).getBody(String.class));
    }

    void testDeliveryDelay() throws Exception {
        MessageProducer producer = transacted.createProducer(queue);
        producer.setDeliveryDelay(3_600_000);
        producer.send(transacted.createTextMessage("delayed"));
        send(transacted, queue, "immediate");
        transacted.commit();
        expect(queue, "immediate");
    }
}
