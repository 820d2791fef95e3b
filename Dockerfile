# docker build -t pyconsul .
# docker run --rm --network host pyconsul                 a server for trying things out
# docker run -d --network host -v pyconsul:/data pyconsul agent -server -bootstrap -data-dir /data -bind 10.0.0.1
ARG PYTHON=python:3.13-slim
ARG SYSTEM=debian:stable-slim

FROM $PYTHON AS build
COPY . /source
RUN pip install --no-cache-dir '/source[bundle]' && python3 /source/packaging/root.py /image

FROM $SYSTEM
COPY --from=build /image /
# Somebody has to take care of processes that checks leave behind, and of signals before the agent does.
# Checks and logins by HTTPS need the public authorities, which this system does not have by itself.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates tini && rm -rf /var/lib/apt/lists/*
RUN useradd --no-create-home --uid 8500 pyconsul \
    && install -d -o pyconsul /data
USER pyconsul
VOLUME /data
EXPOSE 8300 8301 8301/udp 8302 8302/udp 8500 8600 8600/udp
ENTRYPOINT ["tini", "--", "pyconsul"]
CMD ["agent", "-dev", "-ui"]
