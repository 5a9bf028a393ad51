package auth

import (
	"cmp"
	"crypto/tls"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"github.com/balsa-broker/balsa/internal/pattern"
)

// CertificatePrincipal returns the user that a client's certificate names. A client without one is anonymous.
func (g *Guard) CertificatePrincipal(state tls.ConnectionState, listener string) (string, error) {
	if len(state.PeerCertificates) == 0 {
		return Anonymous, nil
	}
	if err := g.refuseRevoked(state); err != nil {
		return Anonymous, err
	}
	c, err := g.credentials(listener)
	if err != nil {
		return Anonymous, err
	}
	name := DistinguishedName(state.PeerCertificates[0].RawSubject)
	for _, r := range c.principals {
		switch user, ok := r.apply(name); {
		case ok && user == "":
			return Anonymous, fmt.Errorf("ssl.principal.mapping.rules gives the certificate %s an empty name", name)
		case ok:
			return "User:" + user, nil
		}
	}
	return Anonymous, fmt.Errorf("no rule of ssl.principal.mapping.rules matches the client's certificate %s", name)
}

// keywords are the attributes that Java writes by name in a distinguished name. It writes all others as OIDs.
var keywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC",
}

// decoders covers the ASN.1 string types that Java writes as text.
var decoders = map[int]encoding.Encoding{
	asn1.TagUTF8String: unicode.UTF8, asn1.TagPrintableString: unicode.UTF8, asn1.TagIA5String: unicode.UTF8, asn1.TagGeneralString: unicode.UTF8,
	asn1.TagT61String: charmap.ISO8859_1, asn1.TagBMPString: unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM),
}

// attribute is one part of a distinguished name. The suffix SET in a type name tells encoding/asn1 to decode an ASN.1
// set.
type (
	attribute struct {
		Type  asn1.ObjectIdentifier
		Value asn1.RawValue
	}
	attributeSET []attribute
)

// DistinguishedName formats a certificate's subject or issuer as Java does, because Kafka ACLs use that form:
// CN=alice,OU=Ops,O=Acme. The format is RFC 2253 with additional escapes. Go's pkix.Name would reorder the parts.
func DistinguishedName(raw []byte) string {
	var sets []attributeSET
	if rest, err := asn1.Unmarshal(raw, &sets); err != nil || len(rest) > 0 {
		return "#" + hex.EncodeToString(raw)
	}
	var out strings.Builder
	for i, set := range slices.Backward(sets) {
		for j, a := range set {
			if j > 0 {
				out.WriteByte('+')
			}
			a.write(&out)
		}
		if i > 0 {
			out.WriteByte(',')
		}
	}
	return out.String()
}

func (a *attribute) write(out *strings.Builder) {
	id := a.Type.String()
	keyword := keywords[id]
	decode := decoders[a.Value.Tag]
	if keyword == "" || decode == nil || a.Value.Class != asn1.ClassUniversal {
		out.WriteString(cmp.Or(keyword, id) + "=#" + hex.EncodeToString(a.Value.FullBytes))
		return
	}
	out.WriteString(keyword + "=")
	value, _ := decode.NewDecoder().String(string(a.Value.Bytes)) // invalid bytes are replaced without an error
	const blanks = " \r"
	begin := len(value) - len(strings.TrimLeft(value, blanks))
	end := len(strings.TrimRight(value, blanks))
	for i, r := range value {
		switch {
		case r == 0:
			out.WriteString(`\00`)
			continue
		case i < begin, i >= end, strings.ContainsRune(`,=+<>#;"\`, r):
			out.WriteByte('\\')
		}
		out.WriteRune(r)
	}
}

// principalRule maps matching distinguished names to user names.
type principalRule struct {
	fits        *regexp.Regexp // nil matches every name and leaves it unchanged
	replacement string         // in Java's syntax: $1 and ${name} are groups, and \ escapes the next character
	change      func(string) string
}

func (r principalRule) apply(name string) (user string, ok bool) {
	if r.fits == nil {
		return name, true
	}
	groups := r.fits.FindStringSubmatch(name)
	if groups == nil {
		return "", false
	}
	return r.change(expand(r.replacement, groups, r.fits.SubexpNames())), true
}

// namedReference matches an escaped character, or a reference to a named group, which may lack its closing brace.
var namedReference = regexp.MustCompile(`\\.|\$\{([^}]*)(\}?)`)

// checkReferences refuses a reference to a name that no group has, which would give all certificates the same user.
func checkReferences(replacement string, names []string) error {
	for _, m := range namedReference.FindAllStringSubmatch(replacement, -1) {
		if m[0][0] == '$' && (m[1] == "" || m[2] == "" || !slices.Contains(names, m[1])) {
			return fmt.Errorf("%s names no group of the pattern", m[0])
		}
	}
	return nil
}

// expand replaces references such as $1 and ${name} with the captured groups. As in Kafka, a reference consists of as
// many digits as still form the number of a group. A reference to a missing number is left unchanged. The replacement
// has passed checkReferences.
func expand(replacement string, groups, names []string) string {
	var out strings.Builder
	for i := 0; i < len(replacement); i++ {
		switch c := replacement[i]; {
		case c == '\\' && i+1 < len(replacement):
			i++
			out.WriteByte(replacement[i])
		case strings.HasPrefix(replacement[i:], "${"):
			name, _, _ := strings.Cut(replacement[i+len("${"):], "}")
			out.WriteString(groups[slices.Index(names, name)])
			i += len("{}") + len(name)
		case c == '$':
			number, end := 0, i+1
			for end < len(replacement) && replacement[end] >= '0' && replacement[end] <= '9' {
				next := 10*number + int(replacement[end]-'0')
				if next >= len(groups) {
					break
				}
				number, end = next, end+1
			}
			if end == i+1 {
				out.WriteByte(c)
				continue
			}
			out.WriteString(groups[number])
			i = end - 1
		default:
			out.WriteByte(c)
		}
	}
	return out.String()
}

// principalRules reads the value of ssl.principal.mapping.rules: RULE:pattern/replacement/[LU] and DEFAULT, with commas between.
func principalRules(text string) ([]principalRule, error) {
	var out []principalRule
	for rest := strings.TrimSpace(text); rest != ""; {
		r, after, err := principalRuleIn(rest)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", rest, err)
		}
		if r != nil {
			out = append(out, *r)
		}
		after = strings.TrimSpace(after)
		if after != "" && after[0] != ',' {
			return nil, fmt.Errorf("%q: rules must be separated by commas", after)
		}
		rest = strings.TrimSpace(strings.TrimPrefix(after, ","))
	}
	return out, nil
}

// principalRuleIn parses the first rule of text. The rule is nil if text starts with a comma.
func principalRuleIn(text string) (_ *principalRule, rest string, err error) {
	if rest, ok := strings.CutPrefix(text, "DEFAULT"); ok {
		return &principalRule{}, rest, nil
	}
	if text[0] == ',' {
		return nil, text, nil
	}
	expr, ok := strings.CutPrefix(text, "RULE:")
	if !ok {
		return nil, "", errors.New("a rule is RULE:pattern/replacement/[LU] or DEFAULT")
	}
	expr, rest, first := cutSlash(expr)
	replacement, rest, second := cutSlash(rest)
	if !first || !second {
		return nil, "", errors.New("a rule has three parts: RULE:pattern/replacement/[LU]")
	}
	r := &principalRule{replacement: replacement, change: func(s string) string { return s }}
	if r.fits, err = pattern.Compile(expr); err != nil {
		return nil, "", err
	}
	if err := checkReferences(replacement, r.fits.SubexpNames()); err != nil {
		return nil, "", err
	}
	if after, ok := strings.CutPrefix(rest, "L"); ok {
		r.change, rest = strings.ToLower, after
	} else if after, ok := strings.CutPrefix(rest, "U"); ok {
		r.change, rest = strings.ToUpper, after
	}
	return r, rest, nil
}

// cutSlash splits text at its first unescaped slash.
func cutSlash(text string) (before, after string, found bool) {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '/':
			return text[:i], text[i+1:], true
		}
	}
	return text, "", false
}
