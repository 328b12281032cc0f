# The binary and the program that runs Kafka Connect's plugins, on an image with Java 17 or later. Build both first:
#   make build connect-host && docker build -f deploy/docker/java.Dockerfile -t millrace-java .
# Mount the plugins, and name their folder: docker run -v /opt/connectors:/connectors millrace-java
# Plugins with an older Hadoop fail on Java 25.
ARG JAVA=eclipse-temurin:21-jre
FROM ${JAVA}
COPY bin/millrace /usr/bin/millrace
COPY bin/licenses/millrace.txt /licenses/
COPY bin/connect-host/licenses.txt /licenses/connect-host.txt
COPY bin/connect-host /usr/lib/millrace/connect-host
VOLUME /data
EXPOSE 8083 8084
ENV MILLRACE_DATA=/data MILLRACE_PLUGIN_PATH=/connectors
# The chart's readiness probe runs /millrace.
RUN mkdir -p /connectors && ln -s /usr/bin/millrace /millrace
HEALTHCHECK --interval=5s --timeout=4s --start-period=60s CMD ["millrace", "health"]
ENTRYPOINT ["millrace"]
CMD ["node", "--rest=0.0.0.0:8083", "--cluster=0.0.0.0:8084"]
