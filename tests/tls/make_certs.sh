#!/bin/sh
# Makes every certificate the tests of TLS need, good and bad, with openssl: make_certs.sh DIRECTORY. A second or two; nothing of it is secret.
#
#   root -> issuer -> NAME.pem (with the issuer behind it) and NAME.key          other -> other-*.pem: a CA that nobody trusts
#   root -> issuer -> deep -> client-deep.pem: a chain of three          root -> workers -> workers-*.pem: a CA that may only make clients
#   ca.pem: root; cas.pem: and issuer; crl.pem: what root and issuer have revoked; crl-later.pem: and client-later
#   home: signs itself, and is both a CA and a certificate to show; minted-NAME: issued by NAME, which is no CA
#   forged-NAME: a copy of NAME with another key in it: the name and the signature are those of NAME
#   ocsp-delegated.der: about server, by one who may answer for issuer; ocsp-above.der: by one who may for root; ocsp-forged.der: that revoked
#   is good, by client
#   ocsp-good.der, ocsp-old.der (has expired): about server; ocsp-staple.der: about staple, which demands one; ocsp-revoked.der: about revoked
set -eu
out=$1
tools=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$out"
cd "$out"
[ ! -e done ] || exit 0
export OPENSSL_CONF="$PWD/openssl.cnf"

section() {
	cat <<END
[ca_$1]
database = $1.index
serial = $1.serial
new_certs_dir = .
certificate = $1.crt
private_key = $1.key
default_md = sha256
default_days = 3650
default_crl_days = 3650
policy = any
unique_subject = no
[x_$1]
END
}

{
	echo "[req]
distinguished_name = name
[name]
[any]
commonName = supplied
[v3_ca]
basicConstraints = critical,CA:TRUE
keyUsage = critical,keyCertSign,cRLSign
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid
[v3_workers]
basicConstraints = critical,CA:TRUE
keyUsage = critical,keyCertSign,cRLSign
extendedKeyUsage = clientAuth
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid
[v3_lister]
basicConstraints = critical,CA:TRUE
keyUsage = critical,cRLSign
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid
[v3_leaf]
basicConstraints = CA:FALSE
keyUsage = critical,digitalSignature
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid"
	for ca in root issuer deep workers lister other; do section "$ca"; done
} > openssl.cnf

key() {
	openssl ecparam -name prime256v1 -genkey -noout -out "$1.key"
}

# ca NAME SIGNER [EXTENSIONS]
ca() {
	key "$1"
	: > "$1.index"
	echo 01 > "$1.serial"
	openssl req -new -key "$1.key" -subj "/CN=hillock test $1" -out "$1.csr"
	self=
	[ "$1" != "$2" ] || self=-selfsign
	openssl ca -batch -notext $self -name "ca_$2" -keyfile "$2.key" -extensions "${3:-v3_ca}" -in "$1.csr" -out "$1.crt" 2> log || { cat log; exit 1; }
}

# leaf NAME SIGNER PURPOSE SAN [options of openssl ca]
leaf() {
	name=$1 signer=$2 purpose=$3 san=$4
	shift 4
	key "$name"
	openssl req -new -key "$name.key" -subj "/CN=$name" -out "$name.csr"
	{
		cat openssl.cnf
		printf '[leaf]\nbasicConstraints = CA:FALSE\nkeyUsage = critical,digitalSignature\nextendedKeyUsage = %s\n' "$purpose"
		printf 'subjectKeyIdentifier = hash\nauthorityKeyIdentifier = keyid\n'
		[ -z "${more:-}" ] || echo "$more"
		[ -z "$san" ] || printf 'subjectAltName = %s\n' "$san"
	} > leaf.cnf
	openssl ca -config leaf.cnf -batch -notext -name "ca_$signer" -extensions leaf "$@" -in "$name.csr" -out "$name.crt" 2> log || { cat log; exit 1; }
	cat "$name.crt" "$signer.crt" > "$name.pem"
}

ca root root
ca issuer root
ca deep issuer
ca workers root v3_workers
ca lister root v3_lister # its key is for revocation lists alone
ca other other
cp root.crt ca.pem
cat root.crt issuer.crt > cas.pem # whoever checks a revocation list needs the certificate of who issued it
here=DNS:localhost,IP:127.0.0.1,IP:::1
leaf server issuer serverAuth "$here"
leaf server2 issuer serverAuth "$here"
leaf expired issuer serverAuth "$here" -startdate 20200101000000Z -enddate 20200201000000Z
leaf early issuer serverAuth "$here" -startdate 20900101000000Z -enddate 20910101000000Z
leaf elsewhere issuer serverAuth DNS:elsewhere.example,IP:192.0.2.1
leaf uri issuer serverAuth URI:localhost
leaf purpose issuer clientAuth "$here"
leaf revoked issuer serverAuth "$here"
leaf other-server other serverAuth "$here"
leaf client issuer clientAuth DNS:worker.example,email:w@example.com,URI:spiffe://example.com/worker
leaf client-dns issuer clientAuth email:w@example.com,DNS:worker.example
leaf client-email issuer clientAuth email:w@example.com
leaf client-cn issuer clientAuth ""
leaf client-expired issuer clientAuth URI:spiffe://example.com/old -startdate 20200101000000Z -enddate 20200201000000Z
leaf client-early issuer clientAuth URI:spiffe://example.com/new -startdate 20900101000000Z -enddate 20910101000000Z
leaf client-purpose issuer serverAuth URI:spiffe://example.com/server
leaf client-revoked issuer clientAuth URI:spiffe://example.com/revoked
leaf client-later issuer clientAuth URI:spiffe://example.com/later
leaf workers-client workers clientAuth URI:spiffe://example.com/other
leaf workers-server workers serverAuth "$here"
leaf lister-client lister clientAuth URI:spiffe://example.com/other
leaf client-deep deep clientAuth URI:spiffe://example.com/deep
cat issuer.crt >> client-deep.pem
more="tlsfeature = status_request"
leaf staple issuer serverAuth "$here"
more=
leaf other-client other clientAuth URI:spiffe://example.com/other
for name in self-server self-client; do
	key "$name"
	openssl req -new -x509 -days 3650 -key "$name.key" -subj "/CN=$name" -out "$name.pem"
done
key home
openssl req -new -x509 -days 3650 -key home.key -subj "/CN=localhost" -addext "subjectAltName=$here" -addext basicConstraints=critical,CA:TRUE \
	-addext subjectKeyIdentifier=hash -out home.crt
cp home.crt home.pem

# spki NAME: its public key, as it stands in its certificate
spki() {
	openssl ec -in "$1.key" -pubout -outform DER -out "$1.spki" 2> log || { cat log; exit 1; }
}

# forge NAME
forge() {
	key "forged-$1"
	spki "$1"
	spki "forged-$1"
	openssl x509 -in "$1.crt" -outform DER -out "$1.der"
	python3 -c 'import sys
cert, own, other = (open(name, "rb").read() for name in sys.argv[1:])
assert cert.count(own) == 1
sys.stdout.buffer.write(cert.replace(own, other))' "$1.der" "$1.spki" "forged-$1.spki" | openssl x509 -inform DER -out "forged-$1.pem"
}
for name in home root issuer server client; do forge "$name"; done

# mint NAME
mint() {
	key "minted-$1"
	printf 'subjectAltName = %s\nauthorityKeyIdentifier = keyid\n' "$here" > leaf.cnf
	openssl req -new -key "minted-$1.key" -subj "/CN=minted" -out "minted-$1.csr"
	openssl x509 -req -days 3650 -in "minted-$1.csr" -CA "$1.crt" -CAkey "$1.key" -set_serial 7 -extfile leaf.cnf -out "minted-$1.crt" 2> log ||
		{ cat log; exit 1; }
	cat "minted-$1.crt" "$1.crt" > "minted-$1.pem"
}
for name in server client; do mint "$name"; done

# answer ABOUT SIGNER NAME: what issuer knows of it, signed by whoever that is
answer() {
	openssl ocsp -index issuer.index -rsigner "$2.crt" -rkey "$2.key" -CA issuer.crt -issuer issuer.crt -cert "$1.crt" -ndays 3650 -no_nonce \
		-respout "ocsp-$3.der" > log 2>&1 || { cat log; exit 1; }
}
leaf responder issuer OCSPSigning ""
leaf root-responder root OCSPSigning ""
answer server responder delegated
answer server root-responder above
answer revoked client forged
for name in revoked client-revoked; do openssl ca -name ca_issuer -revoke "$name.crt" 2> log || { cat log; exit 1; }; done
for name in root issuer; do openssl ca -name "ca_$name" -gencrl 2> log || { cat log; exit 1; }; done > crl.pem
openssl ca -name ca_issuer -revoke client-later.crt 2> log || { cat log; exit 1; }
for name in root issuer; do openssl ca -name "ca_$name" -gencrl 2> log || { cat log; exit 1; }; done > crl-later.pem
for pair in server:good staple:staple revoked:revoked; do answer "${pair%:*}" issuer "${pair#*:}"; done
python3 "$tools/old_ocsp.py" ocsp-good.der issuer.key > ocsp-old.der
: > done
