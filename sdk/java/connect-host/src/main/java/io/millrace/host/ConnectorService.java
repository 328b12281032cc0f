package io.millrace.host;

import io.grpc.Status;
import io.grpc.stub.StreamObserver;
import io.millrace.connector.v1.CheckOffsetsRequest;
import io.millrace.connector.v1.CheckOffsetsResponse;
import io.millrace.connector.v1.ConnectorGrpc;
import io.millrace.connector.v1.DescribeRequest;
import io.millrace.connector.v1.DescribeResponse;
import io.millrace.connector.v1.PartRequest;
import io.millrace.connector.v1.PartResponse;
import io.millrace.connector.v1.PlanRequest;
import io.millrace.connector.v1.PlanResponse;
import io.millrace.connector.v1.ReadSecretRequest;
import io.millrace.connector.v1.ReadSecretResponse;
import io.millrace.connector.v1.SinkRequest;
import io.millrace.connector.v1.SinkResponse;
import io.millrace.connector.v1.SourceRequest;
import io.millrace.connector.v1.SourceResponse;
import io.millrace.connector.v1.ValidateRequest;
import io.millrace.connector.v1.ValidateResponse;
import java.util.concurrent.Callable;
import org.apache.kafka.connect.runtime.Host;
import org.apache.kafka.connect.runtime.PartStream;
import org.apache.kafka.connect.runtime.PlanStream;
import org.apache.kafka.connect.runtime.SinkStream;
import org.apache.kafka.connect.runtime.SourceStream;

/** ConnectorService is connector.v1. */
final class ConnectorService extends ConnectorGrpc.ConnectorImplBase {
    private final Host host;

    ConnectorService(Host host) {
        this.host = host;
    }

    @Override
    public void describe(DescribeRequest request, StreamObserver<DescribeResponse> to) {
        answer(to, () -> request.getBrief() ? DescribeResponse.getDefaultInstance() : host.describe());
    }

    @Override
    public void validate(ValidateRequest request, StreamObserver<ValidateResponse> to) {
        answer(to, () -> host.validate(request.getConfigMap()));
    }

    @Override
    public void checkOffsets(CheckOffsetsRequest request, StreamObserver<CheckOffsetsResponse> to) {
        answer(to, () -> host.checkOffsets(request));
    }

    @Override
    public void readSecret(ReadSecretRequest request, StreamObserver<ReadSecretResponse> to) {
        answer(to, () -> host.readSecret(request));
    }

    private static <T> void answer(StreamObserver<T> to, Callable<T> work) {
        T result;
        try {
            result = work.call();
        } catch (Throwable e) { // also the errors of classes that a plugin lacks
            to.onError(Status.INVALID_ARGUMENT.withDescription(Failures.message(e)).asException());
            return;
        }
        to.onNext(result);
        to.onCompleted();
    }

    @Override
    public StreamObserver<PartRequest> part(StreamObserver<PartResponse> to) {
        return new PartStream(host, to);
    }

    @Override
    public StreamObserver<PlanRequest> plan(StreamObserver<PlanResponse> to) {
        return new PlanStream(host, to);
    }

    @Override
    public StreamObserver<SourceRequest> source(StreamObserver<SourceResponse> to) {
        return new SourceStream(host, to);
    }

    @Override
    public StreamObserver<SinkRequest> sink(StreamObserver<SinkResponse> to) {
        return new SinkStream(host, to);
    }
}
