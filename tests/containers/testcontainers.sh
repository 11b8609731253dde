#!/usr/bin/env bash
# Lets Testcontainers for Java and for Python start the image. The second argument is a directory for their libraries.
# shellcheck source=tests/containers/common.sh
. "$(dirname "$0")/common.sh"
programs=$root/tests/containers/programs
python=$2/testcontainers-4.16.0
# The reaper's image would need a registry. The programs remove their containers themselves.
export TESTCONTAINERS_RYUK_DISABLED=true TESTCONTAINERS_CHECKS_DISABLE=true TESTCONTAINERS_HOST_OVERRIDE=localhost

build_image
mvn -q -B -f "$programs/pom.xml" dependency:build-classpath -Dmdep.outputFile="$work/classpath"
expect '^KafkaContainer: a book' timeout 300 java -cp "$(cat "$work/classpath")" "$programs/Start.java" highwater:test
grep '^ConfluentKafkaContainer: a book' "$work/printed" || { tail -n 60 "$work/printed" && exit 1; }

[ -d "$python" ] || python3 -m pip install -q --root-user-action=ignore --target "$python" testcontainers==4.16.0 kafka-python
# with_kraft() takes the tag for a version of Confluent's platform.
docker tag highwater:test highwater-test:7.6.0
PYTHONPATH=$python expect '^kraft: a book' timeout 300 python3 "$programs/start.py" highwater-test:7.6.0
grep '^default: a book' "$work/printed"
docker rmi highwater-test:7.6.0 >/dev/null
