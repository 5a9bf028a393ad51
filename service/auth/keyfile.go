package auth

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// maxPEMBytes limits a file with certificates. The CA certificates of a whole operating system take 250 KiB.
const maxPEMBytes = 4 << 20

var (
	// ErrNoKey reports that a file has no private key.
	ErrNoKey = errors.New("there is no private key")
	// ErrNeedsPassword reports that a file is encrypted, and that no password was given for it.
	ErrNeedsPassword = errors.New("a password is needed")
)

// KeyFile is a file with certificates, a private key or both. Its format is detected from the content: PEM, DER or PKCS#12. Brokers and the
// command line read all such files through it. Its methods return a *FileError.
type KeyFile struct {
	Name    string
	Content []byte
	// Passwords are tried in order on an encrypted key or store. PasswordSetting is the setting that an error message
	// tells the user to set.
	Passwords       []string
	PasswordSetting string
}

// ReadKeyFile reads a file, without decoding it.
func ReadKeyFile(name string) (*KeyFile, error) {
	content, err := vfs.ReadFile(vfs.OS(), name, maxPEMBytes)
	if err != nil {
		if pe, ok := errors.AsType[*fs.PathError](err); ok {
			err = pe.Err
		}
		return nil, &FileError{File: name, Problem: err.Error(), cause: err}
	}
	return &KeyFile{Name: name, Content: content}, nil
}

func (f *KeyFile) problem(cause error, format string, args ...any) *FileError {
	return &FileError{File: f.Name, Problem: fmt.Sprintf(format, args...), cause: cause}
}

// Certificates returns the certificates in the file. There is at least one.
func (f *KeyFile) Certificates() ([]*x509.Certificate, error) {
	blocks, isPEM := f.pemBlocks()
	if !isPEM {
		_, list, err := f.decodeBinary()
		if err == nil && len(list) == 0 {
			err = f.problem(nil, "there is no certificate, only a private key")
		}
		return list, err
	}
	var list []*x509.Certificate
	for _, block := range blocks {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, f.problem(err, "certificate %d cannot be read: %s", len(list)+1, err)
		}
		list = append(list, c)
	}
	// encoding/pem silently skips damaged blocks. If a CA certificate were skipped, the broker would refuse the clients
	// that this CA has signed.
	if begun := bytes.Count(f.text(), []byte("-----BEGIN CERTIFICATE-----")); begun > len(list) {
		return nil, f.problem(nil, "%d of %d certificates are cut off or damaged; is the file still being written?", begun-len(list), begun)
	}
	if len(list) == 0 {
		return nil, f.problem(nil, "there is no certificate in this PEM file")
	}
	return list, nil
}

// trustedCertificates returns the certificates that the file vouches for as a broker's trust store.
func (f *KeyFile) trustedCertificates() ([]*x509.Certificate, error) {
	blocks, isPEM := f.pemBlocks()
	if slices.ContainsFunc(blocks, func(b *pem.Block) bool { return b.Type == "X509 CRL" }) {
		return nil, f.problem(nil, "Balsa does not read certificate revocation lists. Remove the list from this "+
			"file, and revoke its certificates with `balsa cert revoke`")
	}
	if isPEM {
		return f.Certificates()
	}
	key, list, err := f.decodeBinary()
	if err != nil || key == nil || len(list) == 0 {
		return f.Certificates()
	}

	// Like Java, trust a key's own certificate in a PKCS#12 store, but not its issuers. An issuer that was also
	// imported as a trusted certificate is in the store twice.
	for _, issuer := range chainOf(list[0], list)[1:] {
		at := slices.IndexFunc(list, issuer.Equal)
		list = slices.Delete(list, at, at+1)
	}
	return list, nil
}

// PrivateKey returns the first private key in the file.
func (f *KeyFile) PrivateKey() (crypto.Signer, error) {
	key, err := f.findKey()
	switch signer, ok := key.(crypto.Signer); {
	case err != nil:
		return nil, err
	case key == nil:
		return nil, f.problem(ErrNoKey, "%s in this file", ErrNoKey)
	case !ok:
		return nil, f.problem(nil, "a key of the type %T cannot sign", key)
	default:
		return signer, nil
	}
}

// findKey returns nil if the file has no key.
func (f *KeyFile) findKey() (any, error) {
	blocks, isPEM := f.pemBlocks()
	if !isPEM {
		key, _, err := f.decodeBinary()
		return key, err
	}
	for _, block := range blocks {
		switch {
		case block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "":
			return f.decryptKey(block)
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			key, err := parseKey(block.Bytes)
			if err != nil {
				return nil, f.problem(err, "the private key cannot be read: %s", err)
			}
			return key, nil
		}
	}
	return nil, nil
}

// text is the content without a byte-order mark, which would hide the first block.
func (f *KeyFile) text() []byte {
	if decoded, err := textfile.Document(f.Content); err == nil {
		return decoded
	}
	return f.Content
}

// pemArmor matches the lines that enclose a PEM block, with the white space around them.
var pemArmor = regexp.MustCompile(`\s*(-----(?:BEGIN|END) [A-Z0-9 ]+-----)\s*`)

// pemBlocks decodes the file's PEM blocks. It also accepts blocks that are indented, or joined into one line as in a
// Java properties file.
func (f *KeyFile) pemBlocks() (blocks []*pem.Block, isPEM bool) {
	rest := pemArmor.ReplaceAll(f.text(), []byte("\n$1\n"))
	isPEM = bytes.Contains(rest, []byte("-----BEGIN "))
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return blocks, isPEM
		}
		blocks = append(blocks, block)
	}
}

// parseKey reads an unencrypted key in PKCS#8, PKCS#1 or SEC 1.
func parseKey(der []byte) (any, error) {
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	return x509.ParsePKCS8PrivateKey(der)
}

// wrongPassword is the error for an encrypted key or store that none of the passwords opens.
func (f *KeyFile) wrongPassword(what string) error {
	setting := f.PasswordSetting
	if setting == "" {
		return f.problem(ErrNeedsPassword, "the %s is encrypted with a password", what)
	}
	if strings.Join(f.Passwords, "") == "" {
		return f.problem(ErrNeedsPassword, "the %s is encrypted; set %s to its password", what, setting)
	}
	return f.problem(nil, "the %s is encrypted, and %s is not its password", what, setting)
}

func (f *KeyFile) decryptKey(block *pem.Block) (any, error) {
	for _, password := range f.Passwords {
		if password == "" {
			continue
		}
		key, err := decrypt(block, []byte(password))
		if err == nil {
			return key, nil
		}
		if !errors.Is(err, x509.IncorrectPasswordError) {
			return nil, f.problem(err, "the encryption of the private key is not supported (%s). `%s` writes the key to a new file without "+
				"encryption; use that file as the key, and make it readable only for this program", err, convertKey(f.Name))
		}
	}
	return nil, f.wrongPassword("private key")
}

// decrypt returns x509.IncorrectPasswordError for a wrong password.
func decrypt(block *pem.Block, password []byte) (key any, err error) {
	defer func() {
		if recover() != nil { // the ciphers panic on data of the wrong length
			key, err = nil, errors.New("the key is damaged")
		}
	}()
	if block.Headers["DEK-Info"] == "" {
		key, _, err = pkcs8.ParsePrivateKey(block.Bytes, password)
		if err != nil && strings.Contains(err.Error(), "incorrect password") { // the library exports no error value for this case
			err = x509.IncorrectPasswordError
		}
		return key, err
	}
	der, err := x509.DecryptPEMBlock(block, password) //nolint:staticcheck // OpenSSL's traditional encryption is weak, but such keys exist
	if err != nil {
		return nil, err
	}
	if key, err = parseKey(der); err != nil { // a wrong password can produce valid padding by chance
		return nil, x509.IncorrectPasswordError
	}
	return key, nil
}

// javaStores holds the magic numbers of the JKS and JCEKS formats.
var javaStores = []string{"\xFE\xED\xFE\xED", "\xCE\xCE\xCE\xCE"}

// decodeBinary reads a file that is not PEM. The key is nil if the file has none.
func (f *KeyFile) decodeBinary() (key any, list []*x509.Certificate, err error) {
	for _, magic := range javaStores {
		if bytes.HasPrefix(f.Content, []byte(magic)) {
			return nil, nil, f.problem(nil, "this is a Java key store (JKS), which Balsa does not read. `%s` writes a copy in PKCS#12", convertJKS(f.Name))
		}
	}
	if list, err := x509.ParseCertificates(f.Content); err == nil && len(list) > 0 {
		return nil, list, nil
	}
	if key, err := parseKey(f.Content); err == nil {
		return key, nil, nil
	}
	// A PKCS#12 store is an ASN.1 sequence that starts with the version 3.
	if head := f.Content[:min(len(f.Content), 9)]; len(head) == 0 || head[0] != 0x30 || !bytes.Contains(head, []byte{2, 1, 3}) {
		return nil, nil, f.problem(ErrNoKey, "there is no certificate and no private key in PEM, DER or PKCS#12 format")
	}
	return f.decodePKCS12()
}

func (f *KeyFile) decodePKCS12() (any, []*x509.Certificate, error) {
	for _, password := range append([]string{""}, f.Passwords...) {
		key, own, others, err := pkcs12.DecodeChain(f.Content, password)
		if err == nil {
			return key, append([]*x509.Certificate{own}, others...), nil
		}
		if errors.Is(err, pkcs12.ErrIncorrectPassword) {
			continue
		}
		if list, err := pkcs12.DecodeTrustStore(f.Content, password); err == nil && len(list) > 0 {
			return nil, list, nil
		}
		if password == "" && strings.Join(f.Passwords, "") != "" { // a store without a MAC cannot detect a wrong password
			continue
		}
		return nil, nil, f.problem(err, "this PKCS#12 store cannot be read (%s). `%s` writes a copy in PEM", err, convertPKCS12(f.Name))
	}
	return nil, nil, f.wrongPassword("PKCS#12 store")
}
