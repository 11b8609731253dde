#!/usr/bin/env bash
# Makes client certificates as people make them with OpenSSL. NAME.pem holds the chain, and NAME.key the key.
set -eu

new_key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)

# self_signed NAME SUBJECT [OPTION...]
self_signed() {
  openssl req -x509 "${new_key[@]}" -keyout "$1.key" -out "$1.pem" -subj "/CN=$2" "${@:3}"
}

# issue NAME ISSUER EXTENSIONS [OPTION...]
issue() {
  local options=("${@:4}")
  if [ -n "$3" ]; then
    printf '%b\n' "$3" >"$1.ext"
    options+=(-extfile "$1.ext")
  fi
  openssl req -new "${new_key[@]}" -keyout "$1.key" -subj "/CN=$1" |
    openssl x509 -req -CA "$2.pem" -CAkey "$2.key" -CAcreateserial -out "$1.pem" "${options[@]}"
  cat "$2.pem" >>"$1.pem"
}

self_signed root root
self_signed other-root root
self_signed listed listed
self_signed not-listed not-listed
issue listed-leaf not-listed 'basicConstraints=CA:FALSE'
issue issuer root 'basicConstraints=critical,CA:TRUE\ninhibitAnyPolicy=critical,0'
cat root.pem listed.pem >trusted.pem
openssl x509 -in listed-leaf.pem >>trusted.pem

issue version-1 root ''
issue policies root 'certificatePolicies=critical,1.2.3.4'
issue below-issuer issuer 'extendedKeyUsage=clientAuth'
issue any-usage root 'extendedKeyUsage=anyExtendedKeyUsage'

issue other-version-1 other-root ''
issue other-policies other-root 'certificatePolicies=critical,1.2.3.4'
issue below-version-1 version-1 ''
issue below-leaf listed-leaf ''
issue server-usage root 'extendedKeyUsage=serverAuth'
issue constrained root 'policyConstraints=critical,requireExplicitPolicy:0'
issue sha-1 root '' -sha1

# Without a setting for the list's number, OpenSSL writes lists of version 1.
printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=1\n' >ca.conf
touch index
ca=(openssl ca -config ca.conf -cert root.pem -keyfile root.key)
"${ca[@]}" -gencrl -out crl.pem
"${ca[@]}" -revoke version-1.pem
"${ca[@]}" -revoke issuer.pem
"${ca[@]}" -gencrl -out later-crl.pem
