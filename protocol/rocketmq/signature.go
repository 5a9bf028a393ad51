package rocketmq

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"slices"
)

// The fields of a signed request.
const (
	FieldAccessKey = "AccessKey"
	FieldSignature = "Signature"
)

// fieldUniqueKeyQuery is a field that Java's client before 4.9.4 adds to a query without signing it.
const fieldUniqueKeyQuery = "_UNIQUE_KEY_QUERY"

// Sign adds the fields AccessKey and Signature to a request.
func (c *Command) Sign(accessKey string, secret []byte) {
	c.Fields = append(slices.Clip(c.Fields), Text(FieldAccessKey, accessKey))
	c.Fields = append(c.Fields, Field{[]byte(FieldSignature), c.signature(secret, FieldSignature)})
}

// SignedWith reports whether the request has the signature that a client with this secret computes.
func (c *Command) SignedWith(secret []byte) bool {
	given := c.Bytes(FieldSignature)
	if hmac.Equal(given, c.signature(secret, FieldSignature)) {
		return true
	}
	oldQuery := c.Code == QueryMessage && c.Version < VersionStandardJSON && c.Has(fieldUniqueKeyQuery)
	return oldQuery && hmac.Equal(given, c.signature(secret, fieldUniqueKeyQuery))
}

// signature returns the Base64 of an HMAC-SHA1 over the values of the fields, ordered by name, and the body. It omits
// the signature itself and the field that unsigned names.
func (c *Command) signature(secret []byte, unsigned string) []byte {
	var room [24]Field
	sorted := append(room[:0], c.Fields...)
	slices.SortStableFunc(sorted, func(a, b Field) int { return bytes.Compare(a.Name, b.Name) })
	mac := hmac.New(sha1.New, secret)
	for i, f := range sorted {
		replaced := i+1 < len(sorted) && bytes.Equal(sorted[i+1].Name, f.Name)
		if !replaced && string(f.Name) != FieldSignature && string(f.Name) != unsigned {
			mac.Write(f.Value)
		}
	}
	mac.Write(c.Body)
	return base64.StdEncoding.AppendEncode(nil, mac.Sum(nil))
}
