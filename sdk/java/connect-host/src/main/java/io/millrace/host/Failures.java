package io.millrace.host;

import io.millrace.connector.v1.Failure;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.net.SocketException;
import java.net.SocketTimeoutException;
import java.net.UnknownHostException;
import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLRecoverableException;
import java.sql.SQLTransientException;
import java.util.LinkedHashSet;
import java.util.Set;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.common.errors.FencedInstanceIdException;
import org.apache.kafka.common.errors.RebalanceInProgressException;

/** Failures turns exceptions into what Millrace shows and decides by. */
public final class Failures {
    private static final int TRACE_MAX = 16 << 10;

    private Failures() {}

    public static Failure of(Throwable error) {
        StringWriter trace = new StringWriter();
        error.printStackTrace(new PrintWriter(trace));
        String text = trace.toString();
        return Failure.newBuilder()
            .setMessage(message(error))
            .setRetriable(retriable(error))
            .setTrace(text.substring(0, Math.min(TRACE_MAX, text.length())))
            .build();
    }

    /** All messages of a chain of causes, each once: the outer ones mostly say little. */
    public static String message(Throwable error) {
        Set<String> parts = new LinkedHashSet<>();
        for (Throwable t = error; t != null; t = t.getCause()) {
            String m = t.getMessage() == null || t.getMessage().isBlank() ? t.getClass().getName() : t.getMessage().strip();
            // An exception made of its cause alone has the cause's text as its own.
            boolean repeated = t.getCause() != null && m.equals(t.getCause().toString());
            if (!repeated && parts.stream().noneMatch(p -> p.contains(m))) {
                parts.add(m);
            }
        }
        return String.join(": ", parts);
    }

    /** Whether the cause may pass by itself. Kafka Connect never starts a failed task again; here a server that is away must not need a person. */
    static boolean retriable(Throwable error) {
        for (Throwable t = error; t != null; t = t.getCause()) {
            if (t instanceof org.apache.kafka.connect.errors.RetriableException
                || t instanceof org.apache.kafka.common.errors.RetriableException
                || t instanceof CommitFailedException || t instanceof RebalanceInProgressException
                || t instanceof FencedInstanceIdException
                || t instanceof SocketException || t instanceof SocketTimeoutException || t instanceof UnknownHostException
                || t instanceof SQLTransientException || t instanceof SQLRecoverableException || t instanceof SQLNonTransientConnectionException
                || t instanceof SQLException s && s.getSQLState() != null && (s.getSQLState().startsWith("08") || s.getSQLState().startsWith("57P"))) {
                return true;
            }
        }
        return false;
    }
}
