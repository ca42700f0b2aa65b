# kstore with the paths, the user and the variables of the image apache/kafka (docs/broker/container.md).
# BASE is a Debian 13 or newer with Python 3.14 or newer as python3, in which the user id 1000 is free.
ARG BASE=docker.io/library/python:3.14-slim

# Cython's files lie anywhere in kstore, and it needs an __init__.py to know a directory as a package.
FROM ${BASE} AS native-source
COPY kstore /source/kstore
RUN find /source -type f ! -name '*.pyx' ! -name '*.pxd' ! -name '*.pxi' ! -name '*.h' -delete \
    && find /source -type d -empty -delete \
    && find /source/kstore -type d -exec touch {}/__init__.py ';'

FROM ${BASE} AS build
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1
# The official images have Python's headers. Debian's own Python has them in a package.
RUN include=$(python3 -c 'import sysconfig; print(sysconfig.get_path("include"))') \
    && apt-get update \
    && apt-get install --yes --no-install-recommends gcc libc6-dev $(test -e "$include/Python.h" || echo python3-dev) \
    && python3 -m venv /opt/build \
    && /opt/build/bin/pip install 'setuptools>=84.2.1' 'cython==3.3.2'
WORKDIR /source

# The native code has its own layer, so that a change of Python files compiles nothing.
COPY setup.py ./
COPY build_support build_support
COPY src src
COPY --from=native-source /source/kstore kstore
RUN /opt/build/bin/python setup.py --quiet build_ext

COPY . .
ARG EXTRAS=cli,console,oauth,s3,sasl,schemas
# The context has no history, from which setup.py would take the version.
ARG VERSION
RUN if [ -n "$VERSION" ]; then echo "__version__ = \"$VERSION\"" > kstore/_version.py; fi \
    && /opt/build/bin/pip wheel --no-build-isolation --no-deps --wheel-dir dist . \
    && python3 -m venv --without-pip /opt/kstore \
    && /opt/build/bin/pip --python /opt/kstore/bin/python install "$(echo dist/*.whl)[$EXTRAS]"

FROM ${BASE}
COPY deploy/image/files /etc/kafka/docker
RUN sh /etc/kafka/docker/install
COPY --from=build /opt/kstore /opt/kstore
ENV PATH=/opt/kstore/bin:/opt/kafka/bin:$PATH
USER 1000
VOLUME /var/lib/kafka/data
EXPOSE 9092
HEALTHCHECK --interval=10s --timeout=10s --start-period=5m CMD ["/opt/kstore/bin/python", "-m", "kstore.cli.container.health"]
CMD ["/etc/kafka/docker/run"]
