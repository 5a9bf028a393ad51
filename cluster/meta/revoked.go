package meta

import (
	"crypto/sha256"
	"encoding/hex"
	"math/big"
	"regexp"

	"github.com/twmb/franz-go/pkg/kerr"
)

// RevokedCertificate is the component of the runtime parameters that revoke client certificates. It needs ClosedLevel.
// The name is a result of CertificateID, and the value describes the certificate for people.
const RevokedCertificate = "revoked-certificate"

// CertificateID identifies a certificate by its serial number and a digest of its issuer's encoded name, both in
// hexadecimal: SERIAL-ISSUER. Without an issuer, the ID is SERIAL, which stands for that number of every issuer.
func CertificateID(serial *big.Int, issuer []byte) string {
	if issuer == nil {
		return serial.Text(16)
	}
	digest := sha256.Sum256(issuer)
	return serial.Text(16) + "-" + hex.EncodeToString(digest[:8])
}

var certificateID = regexp.MustCompile(`^(0|[1-9a-f][0-9a-f]{0,127})(-[0-9a-f]{16})?$`)

// CheckCertificateID refuses a text that CertificateID does not return.
func CheckCertificateID(id string) error {
	if !certificateID.MatchString(id) {
		return refuse(kerr.InvalidRequest, "%.150q is not a serial number in hexadecimal", id)
	}
	return nil
}

// IsRevoked reports whether an operator has revoked the certificate with this ID.
func (i *Image) IsRevoked(id string) bool {
	return i.Parameters.Get(ParameterKey{Component: RevokedCertificate, Name: id}) != ""
}
