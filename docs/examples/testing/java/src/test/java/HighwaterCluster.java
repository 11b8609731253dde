import java.io.IOException;
import java.lang.ProcessBuilder.Redirect;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.ObjectMapper;

/** A temporary cluster on free ports. It ends with {@link #close}, or with this JVM. */
final class HighwaterCluster implements AutoCloseable {
    private final Process dev;
    private final JsonNode described;

    /** Starts the nodes, and waits until they are ready. */
    HighwaterCluster(int nodes) throws IOException {
        String parent = String.valueOf(ProcessHandle.current().pid());
        dev = new ProcessBuilder("highwater", "dev", "--nodes", String.valueOf(nodes), "--port", "0", "--temporary",
                "--parent", parent, "--output", "json").redirectError(Redirect.INHERIT).start();
        String line = dev.inputReader().readLine();
        if (line == null) {
            throw new IOException("highwater dev did not start; its standard error says why");
        }
        described = new ObjectMapper().readTree(line);
    }

    String bootstrap() {
        return described.get("bootstrap").asString();
    }

    /** Does one of "kill", "start", "pause" and "resume" to a node. */
    void control(String action, int node) throws IOException, InterruptedException {
        Process command = new ProcessBuilder("highwater", "dev", action, String.valueOf(node),
                "--dir", described.get("dir").asString()).redirectErrorStream(true).start();
        String output = new String(command.getInputStream().readAllBytes());
        if (command.waitFor() != 0) {
            throw new IOException(output);
        }
    }

    @Override
    public void close() {
        dev.destroy();
        dev.onExit().join();
    }
}
