# The image that `python3 dev.py image` makes without an engine: docs/operate/image.md.
#   docker build -t pyconsul .
#   docker run --rm -p 8500:8500 pyconsul      a server for trying things out
ARG PYTHON=python:3.15-slim

FROM $PYTHON AS build
COPY . /source
RUN pip install --no-cache-dir '/source[bundle]' && python3 /source/packaging/image.py --folder /image

# packaging/image.py reads its settings from here on.
FROM scratch
COPY --from=build /image /
# With `docker exec -t`, commands see a terminal although a script may read their output: hence NO_COLOR.
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin PYCONSUL_IMAGE=1 NO_COLOR=1
VOLUME /consul/data /data
EXPOSE 8300/tcp 8301/tcp 8301/udp 8302/tcp 8302/udp 8500/tcp 8600/tcp 8600/udp
HEALTHCHECK --interval=10s --timeout=30s --start-period=60s CMD ["docker-healthcheck"]
# Without a command, it runs `agent -dev -client 0.0.0.0`, but on the host's network `agent -dev`.
ENTRYPOINT ["docker-entrypoint.sh"]
