package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Tagged fields of Kafka's requests for SCRAM credentials.
const (
	// SaltTag holds the salt of a credential, in a response to DescribeUserScramCredentials that has one user.
	SaltTag = 64_450
	// KeepOldTag holds, in an AlterUserScramCredentials request, how many milliseconds the user's old password stays
	// valid, in decimal. A response to DescribeUserScramCredentials has the tag if all brokers support that.
	KeepOldTag = 64_451
)

// RevocationsPath lists the revoked client certificates. The ID of a certificate may follow it.
const RevocationsPath = "/v1/revoked-certificates"

// Revocation is a revoked client certificate.
type Revocation struct {
	// ID is the serial number in hexadecimal. If it applies to only one CA, a hyphen and a digest of its name follow.
	ID      string    `json:"id"`
	Subject string    `json:"subject,omitempty"` // empty if only the serial number was given
	Time    time.Time `json:"time"`              // of the revocation
}

// Revocations lists the revoked certificates.
func (c Client) Revocations(ctx context.Context) (list []Revocation, err error) {
	err = c.Get(ctx, RevocationsPath, &list)
	return list, err
}

// Revoke revokes a certificate. It returns when every broker refuses the certificate.
func (c Client) Revoke(ctx context.Context, id, subject string) (*Revocation, error) {
	path := RevocationsPath + "/" + url.PathEscape(id) + "?subject=" + url.QueryEscape(subject)
	return fetch[Revocation](ctx, c, http.MethodPut, path, BrokerHeader)
}

// Unrevoke undoes Revoke.
func (c Client) Unrevoke(ctx context.Context, id string) (*Revocation, error) {
	return fetch[Revocation](ctx, c, http.MethodDelete, RevocationsPath+"/"+url.PathEscape(id), BrokerHeader)
}
