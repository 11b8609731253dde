# shellcheck shell=bash
# Sourced by start-node and move-data: finds the user's volume, and the data that a container already has.

# The image brings two volumes of its own. They have random names, and the next container gets new ones.
is_unnamed() { grep -qE "/[0-9a-f]{64}(/_data)? $1 " /proc/self/mountinfo; }

# Prints a directory for the data in a volume that the user has mounted, if there is one.
users_directory() {
  local mount
  for mount in /var/lib/kafka{/data,} /bitnami{/kafka/data,/kafka,} /tmp/kraft-combined-logs /tmp/kafka-logs \
    /var/lib/highwater; do
    mountpoint -q "$mount" || continue
    case $mount in
      /var/lib/kafka/data | /var/lib/highwater) if is_unnamed "$mount"; then continue; else echo "$mount"; fi ;;
      /var/lib/kafka) if is_unnamed "$mount/data"; then echo "$mount/highwater"; else echo "$mount/data"; fi ;;
      /bitnami*) echo /bitnami/kafka/data ;;
      *) echo "$mount" ;;
    esac
    return
  done
}

# Prints the usual directory that holds a node's data, if there is one. Fails if there are several.
used_directory() {
  local directory used=()
  for directory in /var/lib/kafka/{data,highwater} /bitnami/kafka/data /tmp/kraft-combined-logs /tmp/kafka-logs \
    /var/lib/highwater; do
    if [ -e "$directory/meta.json" ]; then used+=("$directory"); fi
  done
  if [ ${#used[@]} -gt 1 ]; then
    echo "Each of these directories holds a node's data: ${used[*]}. Name the right one in KAFKA_LOG_DIRS." >&2
    return 2
  fi
  echo "${used[*]}"
}
