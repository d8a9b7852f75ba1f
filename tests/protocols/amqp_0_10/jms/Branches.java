import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.UUID;
import javax.jms.MessageConsumer;
import javax.jms.Queue;
import javax.jms.XAConnection;
import javax.jms.XASession;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.apache.qpid.client.AMQConnectionFactory;

/** Distributed transactions, as a transaction manager goes about them. */
final class Branches {
    private Branches() {}

    static void addTo(Cases cases) {
        cases.add("branch in two phases", Branches::twoPhases);
        cases.add("branch of two sessions", Branches::joined);
        cases.add("each session has a branch of its own", Branches::apart);
    }

    /** A branch that nobody else has. */
    private static final class Branch implements Xid {
        private final byte[] name = UUID.randomUUID().toString().getBytes(StandardCharsets.US_ASCII);

        @Override
        public int getFormatId() {
            return 7;
        }

        @Override
        public byte[] getGlobalTransactionId() {
            return name;
        }

        @Override
        public byte[] getBranchQualifier() {
            return new byte[] {1};
        }

        boolean isIn(Xid[] recovered) {
            return Arrays.stream(recovered).anyMatch(xid -> Arrays.equals(name, xid.getGlobalTransactionId()));
        }
    }

    private static XAConnection connect() throws Exception {
        String url = Client.url("guest", "guest", "", "");
        XAConnection connection = new AMQConnectionFactory(url).createXAConnection();
        connection.start();
        return connection;
    }

    private static void twoPhases(Client client) throws Exception {
        Queue queue = client.queue();
        MessageConsumer consumer = client.session.createConsumer(queue);
        XAConnection connection = connect();
        XASession session = connection.createXASession();
        XAResource resource = session.getXAResource();
        for (boolean commit : new boolean[] {false, true}) {
            Branch branch = new Branch();
            resource.start(branch, XAResource.TMNOFLAGS);
            Client.send(session, queue, "a", "b");
            resource.end(branch, XAResource.TMSUCCESS);
            Cases.equal(XAResource.XA_OK, resource.prepare(branch));
            Client.isEmpty(consumer);
            int all = XAResource.TMSTARTRSCAN | XAResource.TMENDRSCAN;
            Cases.check(branch.isIn(resource.recover(all)), "a prepared branch is recovered");
            if (commit) {
                resource.commit(branch, false);
                Client.comes(consumer, "a", "b");
            } else {
                resource.rollback(branch);
                Client.isEmpty(consumer);
            }
            Cases.check(!branch.isIn(resource.recover(all)), "a branch that has ended is not");
        }
        connection.close();
    }

    private static void joined(Client client) throws Exception {
        Queue queue = client.queue();
        MessageConsumer consumer = client.session.createConsumer(queue);
        XAConnection connection = connect();
        XASession one = connection.createXASession();
        XASession other = connection.createXASession();
        Branch branch = new Branch();
        one.getXAResource().start(branch, XAResource.TMNOFLAGS);
        Client.send(one, queue, "a");
        other.getXAResource().start(branch, XAResource.TMJOIN);
        Client.send(other, queue, "b");
        other.getXAResource().end(branch, XAResource.TMSUCCESS);
        one.getXAResource().end(branch, XAResource.TMSUCCESS);
        Client.isEmpty(consumer);
        other.getXAResource().commit(branch, true);
        Client.comes(consumer, "a", "b");
        connection.close();
    }

    /**
     * What managers ask before they let a session join another's branch. Said yes, the client would start and end the
     * two together, and the manager once more.
     */
    private static void apart(Client client) throws Exception {
        XAConnection connection = connect();
        XAResource one = connection.createXASession().getXAResource();
        XAResource other = connection.createXASession().getXAResource();
        Cases.check(!one.isSameRM(other), "they are not taken for the same");
        connection.close();
    }
}
