import java.util.List;
import java.util.Map;
import java.util.OptionalLong;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListOffsetsOptions;
import org.apache.kafka.clients.admin.ListTransactionsOptions;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.TransactionListing;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;

/**
 * Checks the answers of Kafka's admin client about transactions, and fails at the first wrong one.
 *
 * <p>TransactionAdmin BOOTSTRAP. Expects two transactions of one record each in out-0: first the committed one of
 * "done", and then the open one of "open".
 */
public final class TransactionAdmin {
    private static final TopicPartition PARTITION = new TopicPartition("out", 0);

    public static void main(String[] arguments) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            var features = admin.describeFeatures().featureMetadata().get().finalizedFeatures();
            check("transaction.version", features.get("transaction.version").maxVersionLevel(), (short) 2);

            var open = admin.describeTransactions(List.of("open")).description("open").get();
            check("state", open.state(), TransactionState.ONGOING);
            check("partitions", open.topicPartitions(), Set.of(PARTITION));
            check("timeout", open.transactionTimeoutMs(), 600_000L);
            check("start time", open.transactionStartTimeMs().isPresent(), true);
            var unknown = admin.describeTransactions(List.of("unknown")).all();
            check("unknown id", failure(unknown), "TransactionalIdNotFoundException");

            checkList(admin, new ListTransactionsOptions(), "done", "open");
            checkList(admin, new ListTransactionsOptions().filterStates(Set.of(TransactionState.ONGOING)), "open");
            checkList(admin, new ListTransactionsOptions().filterProducerIds(Set.of(open.producerId())), "open");
            checkList(admin, new ListTransactionsOptions().filterOnTransactionalIdPattern("d.*|pen"), "done");
            checkList(admin, new ListTransactionsOptions().filterOnDuration(3_600_000));
            var badPattern = admin.listTransactions(new ListTransactionsOptions().filterOnTransactionalIdPattern("("));
            check("bad pattern", failure(badPattern.all()), "InvalidRegularExpression");

            var producers = admin.describeProducers(List.of(PARTITION)).partitionResult(PARTITION).get();
            check("producers", producers.activeProducers().size(), 2);
            for (var producer : producers.activeProducers()) {
                var start = producer.producerId() == open.producerId() ? OptionalLong.of(2) : OptionalLong.empty();
                check("first offset of " + producer, producer.currentTransactionStartOffset(), start);
            }
            check("last stable offset", end(admin, IsolationLevel.READ_COMMITTED), 2L);
            check("high watermark", end(admin, IsolationLevel.READ_UNCOMMITTED), 3L);
        }
    }

    private static long end(Admin admin, IsolationLevel isolation) throws Exception {
        var listed = admin.listOffsets(Map.of(PARTITION, OffsetSpec.latest()), new ListOffsetsOptions(isolation));
        return listed.partitionResult(PARTITION).get().offset();
    }

    private static void checkList(Admin admin, ListTransactionsOptions options, String... ids) throws Exception {
        var listed = admin.listTransactions(options).all().get().stream().map(TransactionListing::transactionalId);
        check(options.toString(), listed.sorted().toList(), List.of(ids));
    }

    private static String failure(KafkaFuture<?> call) throws InterruptedException {
        try {
            return "no error, but " + call.get();
        } catch (ExecutionException error) {
            return error.getCause().getClass().getSimpleName();
        }
    }

    private static void check(String subject, Object found, Object expected) {
        if (!found.equals(expected)) {
            throw new AssertionError(subject + ": " + found + " instead of " + expected);
        }
    }
}
