# Maven gets a repository of links into the cache, so that this run's kit does not stay there.
ln -s "$REPOSITORY/kits" .
mkdir .m2
ln -s "$OTTLA_CACHE"/jvm-maven/* .m2
export XDG_CACHE_HOME=$PWD/.cache JAVA_TOOL_OPTIONS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
mvn() { command mvn --batch-mode --offline -Dmaven.repo.local="$PWD/.m2" "$@"; }
