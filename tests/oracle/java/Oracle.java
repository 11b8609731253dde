import com.fasterxml.jackson.databind.JsonNode;
import java.io.*;
import java.net.ConnectException;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.*;
import org.apache.kafka.common.message.ApiMessageType;

/**
 * Sends the requests of requests.yaml with odd values to Apache Kafka and to Highwater, and compares the results.
 *
 * <p>Oracle DIRECTORY KAFKA_PORT HIGHWATER_PORT [--seed NUMBER] [--every-version] [--case PATTERN] [--show]
 */
public final class Oracle {
    /** For each version of a story: the oddities that are drawn beside those that it gets first, and the pairs. */
    private static final int DRAWN = 4, PAIRS = 2;
    private static final int THREADS = 6;
    private final ExecutorService threads = Executors.newFixedThreadPool(THREADS);
    private final Map<String, List<Integer>> versions = new TreeMap<>();
    private final List<Played> played = new ArrayList<>();
    private final List<String> faults = new ArrayList<>();
    private final JsonNode requests;
    private final Known known;
    private final Script.Broker kafka, highwater;
    private final List<String> options;
    private final Glob chosen;

    private record Played(Case odd, boolean isSuccess, List<String> differences, List<String> unexplained) {}

    public static void main(String[] arguments) {
        try {
            System.exit(new Oracle(arguments).run() ? 0 : 1);
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(2);
        }
    }

    private Oracle(String[] arguments) throws IOException {
        Path directory = Path.of(arguments[0]);
        requests = Script.yaml(Files.readString(directory.resolve("requests.yaml")));
        known = new Known(directory.resolve("known.txt"), directory.resolve("../../docs/reference/compatibility.md"));
        kafka = new Script.Broker(Integer.parseInt(arguments[1]), versions, Field.NODES.objectNode());
        highwater = new Script.Broker(Integer.parseInt(arguments[2]), versions, Field.NODES.objectNode());
        options = List.of(arguments);
        chosen = new Glob(option("--case", "*"));
    }

    private String option(String name, String byDefault) {
        return options.contains(name) ? options.get(options.indexOf(name) + 1) : byDefault;
    }

    private boolean run() throws Exception {
        findVersions();
        for (Script.Broker broker : List.of(kafka, highwater)) {
            try (Script script = new Script(broker, requests.get("steps"), new Marker(0))) {
                broker.saved().setAll(script.prepare(requests.get("shared")));
            }
        }
        for (var story : requests.get("stories").properties()) playStory(story.getKey(), story.getValue());
        boolean hasPlayedAll = !options.contains("--case");
        if (hasPlayedAll) checkCoverage();
        if (played.isEmpty()) faults.add("no case has this name");
        // Some differences occur only in the versions that the usual seed chooses.
        faults.addAll(known.faults(hasPlayedAll && !options.contains("--seed")));
        faults.forEach(fault -> System.out.println("FAULT " + fault));
        List<Played> failed = played.stream().filter(it -> !it.unexplained.isEmpty()).toList();
        System.out.printf("%d APIs, %d versions, %s, %d differ as documented, %d differ otherwise%n",
                played.stream().map(it -> it.odd.api()).distinct().count(),
                played.stream().map(it -> it.odd.api() + it.odd.version()).distinct().count(), summary(played),
                played.stream().filter(it -> !it.differences.isEmpty()).count() - failed.size(), failed.size());
        if (!failed.isEmpty()) {
            String name = failed.get(0).odd.toString().replaceAll("['{}]", "*");
            System.out.printf("To repeat one: tests/oracle/compare BINARY --seed %s --case '%s' --show%n",
                    option("--seed", "1"), name);
        }
        return failed.isEmpty() && faults.isEmpty();
    }

    private static String summary(List<Played> cases) {
        return cases.size() + " cases, " + 100 * cases.stream().filter(Played::isSuccess)
                .count() / Math.max(1, cases.size()) + " % without an error in Kafka";
    }

    private void findVersions() throws IOException {
        Map<Short, JsonNode> ours = advertised(highwater);
        advertised(kafka).forEach((key, range) -> {
            if (!ours.containsKey(key)) return;
            ApiMessageType type = ApiMessageType.fromApiKey(key);
            // Both advertise versions of Produce that they do not serve.
            int first = Math.max(type.lowestSupportedVersion(), ours.get(key).get("MinVersion").asInt());
            int last = Math.min(range.get("MaxVersion").asInt(), ours.get(key).get("MaxVersion").asInt());
            versions.put(type.name, IntStream.rangeClosed(first, last).boxed().toList());
        });
    }

    private static Map<Short, JsonNode> advertised(Script.Broker broker) throws IOException {
        try (Connection connection = new Connection(broker.port(), "admin")) {
            Map<Short, JsonNode> ranges = new TreeMap<>();
            JsonNode response = connection.call(Connection.Request.of("ApiVersions", 0, Field.NODES.objectNode()));
            response.required("ApiKeys").forEach(range -> ranges.put(range.get("ApiKey").shortValue(), range));
            return ranges;
        }
    }

    /** Plays each oddity in the newest version that has its field, and a seeded choice in all other versions. */
    private void playStory(String title, JsonNode story) throws Exception {
        long start = System.nanoTime();
        Random random = new Random(Long.parseLong(option("--seed", "1")) ^ title.hashCode());
        List<Integer> newestFirst = new ArrayList<>(versions.get(title.split("/")[0]));
        newestFirst.removeIf(version -> !Field.covers(story.path("versions").asText("0+"), version));
        Collections.reverse(newestFirst);
        Set<String> used = new HashSet<>();
        List<Case> cases = new ArrayList<>();
        for (int version : newestFirst) {
            Case valid = new Case(title, story, version, List.of());
            List<Oddity> oddities = new ArrayList<>(Oddity.of(valid));
            Collections.shuffle(oddities, random);
            cases.add(valid);
            int drawn = options.contains("--every-version") ? -oddities.size() : 0;
            for (Oddity oddity : oddities) {
                if (used.add(oddity.toString()) || drawn++ < DRAWN) cases.add(valid.with(oddity));
            }
        }
        boolean wantsPair = option("--case", "").matches(".*=.* .*=.*") && option("--case", "").startsWith(title + " ");
        List<Played> results = play(cases.stream().filter(it -> wantsPair || chosen.matches(it.toString())).toList());
        results.addAll(play(pairs(results, newestFirst, random).stream().filter(it -> chosen.matches(it.toString()))
                .toList()));
        for (Played result : results) {
            if (result.odd.oddities().isEmpty() && !result.isSuccess && !story.path("refused").asBoolean()) {
                faults.add("Kafka refuses " + result.odd);
            }
            result.unexplained.forEach(line -> System.out.println("DIFFERS " + result.odd + " :: " + line));
        }
        if (!results.isEmpty()) {
            System.out.printf("%s: %s, %d s%n", title, summary(results), (System.nanoTime() - start) / 1_000_000_000);
        }
        played.addAll(results);
    }

    /** Combines oddities that both brokers accept. With two mistakes, brokers may differ in the one that they name. */
    private static List<Case> pairs(List<Played> singles, List<Integer> versions, Random random) {
        Set<String> harmless = new HashSet<>(), harmful = new HashSet<>();
        for (Played single : singles) {
            boolean isHarmless = single.isSuccess && single.unexplained.isEmpty();
            single.odd.oddities().forEach(oddity -> (isHarmless ? harmless : harmful).add(oddity.toString()));
        }
        harmless.removeAll(harmful);
        List<Case> pairs = new ArrayList<>();
        for (int version : harmless.isEmpty() ? List.<Integer>of() : versions) {
            Case valid = new Case(singles.get(0).odd.title(), singles.get(0).odd.story(), version, List.of());
            List<Oddity> oddities = Oddity.of(valid);
            for (int tries = 0, count = 0; tries < 100 && count < PAIRS; tries++) {
                Oddity first = oddities.get(random.nextInt(oddities.size())),
                        second = oddities.get(random.nextInt(oddities.size()));
                if (first.overlaps(second) || !harmless.containsAll(List.of(first.toString(), second.toString()))) {
                    continue;
                }
                pairs.add(valid.with(first, second));
                count++;
            }
        }
        return pairs;
    }

    private List<Played> play(List<Case> cases) throws Exception {
        List<Played> results = new ArrayList<>();
        List<Callable<Played>> together = new ArrayList<>();
        cases.stream().filter(odd -> !odd.runsAlone()).forEach(odd -> together.add(() -> judge(odd)));
        for (Future<Played> result : threads.invokeAll(together)) results.add(result.get());
        for (Case odd : cases) if (odd.runsAlone()) results.add(judge(odd));
        return results;
    }

    /** A difference counts if it occurs again, because Kafka applies some changes only after its response. */
    private Played judge(Case odd) throws IOException {
        try {
            Played first = compare(odd);
            return first.unexplained.isEmpty() ? first : compare(odd);
        } catch (IOException error) {
            if (error.getCause() instanceof ConnectException) {
                throw new IOException("a broker has ended before " + odd, error);
            }
            List<String> fault = List.of(error.getMessage());
            return new Played(odd, false, fault, fault);
        }
    }

    private Played compare(Case odd) throws IOException {
        Marker marker = Marker.next();
        Script.Result theirs = result(kafka, odd, marker), ours = result(highwater, odd, marker);
        List<String> differences = Outcome.differences(theirs, ours, Glob.anyOf(odd.story().path("ignore")));
        if (options.contains("--show") && chosen.matches(odd.toString())) {
            System.out.println(odd + transcript("Kafka", theirs) + transcript("Highwater", ours));
        }
        boolean isSuccess = Outcome.isSuccess(theirs.exchanges().get(0).response());
        return new Played(odd, isSuccess, differences, known.unexplained(odd, differences));
    }

    private Script.Result result(Script.Broker broker, Case odd, Marker marker) throws IOException {
        try (Script script = new Script(broker, requests.get("steps"), marker)) {
            return script.play(odd);
        } catch (IOException | RuntimeException error) {
            throw new IOException("cannot be played on " + (broker == kafka ? "Kafka: " : "Highwater: ")
                    + Outcome.brief("" + error), error);
        }
    }

    private static String transcript(String broker, Script.Result result) {
        return result.exchanges().stream()
                .map(it -> "\n  " + it.request().api() + " " + Outcome.brief(it.request().body().toString())
                + "\n    " + broker + ": " + Outcome.brief(it.response().toString())).collect(Collectors.joining());
    }

    /** Every version must have been played, and every field must have been odd. */
    private void checkCoverage() {
        Set<String> covered = new HashSet<>();
        for (Played result : played) {
            covered.add(result.odd.api() + " v" + result.odd.version());
            result.odd.oddities().forEach(oddity -> covered.add(result.odd.api() + " " + oddity.path()));
        }
        Set<String> wanted = new TreeSet<>();
        versions.forEach((api, served) -> served.forEach(version -> {
            wanted.add(api + " v" + version);
            addPaths(api + " ", Field.message(api + "Request"), version, wanted);
        }));
        wanted.stream().filter(it -> !covered.contains(it))
                .forEach(it -> faults.add("no story in requests.yaml covers " + it));
    }

    private static void addPaths(String prefix, Field struct, int version, Set<String> paths) {
        for (Field field : struct.fieldsIn(version)) {
            if (field.isStruct()) addPaths(prefix + field.name() + ".", field, version, paths);
            else if (!struct.isAddress(field)) paths.add(prefix + field.name() + (field.isArray() ? ".Item" : ""));
        }
    }
}
