package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// Revocations stores the revoked client certificates in the metadata.
type Revocations struct {
	Image func() *meta.Image
	// SetParameters returns when the change is in effect on every broker.
	SetParameters func(context.Context, ...meta.Parameter) error
}

func (s *Server) revocationRoutes(mux *authorizingMux) {
	if s.o.Revocations == nil {
		return
	}
	handle := func(pattern string, operation func(*Revocations, *http.Request) (any, error)) {
		mux.HandleFunc(pattern, storeHandler(api.BrokerHeader, s.o.Revocations, auditedByURL(operation)))
	}
	handle("GET "+api.RevocationsPath, (*Revocations).list)
	handle("PUT "+api.RevocationsPath+"/{id}", (*Revocations).revoke)
	handle("DELETE "+api.RevocationsPath+"/{id}", (*Revocations).unrevoke)
}

func revocationKey(r *http.Request) meta.ParameterKey {
	return meta.ParameterKey{Component: meta.RevokedCertificate, Name: r.PathValue("id")}
}

func revocationOf(p meta.Parameter) (r api.Revocation) {
	_ = json.Unmarshal([]byte(p.Value), &r) // the value only describes the certificate
	r.ID = p.Name
	return r
}

func (v *Revocations) list(*http.Request) (any, error) {
	list := []api.Revocation{}
	for _, p := range v.Image().Parameters.Of(meta.RevokedCertificate) {
		list = append(list, revocationOf(p))
	}
	return list, nil
}

func (v *Revocations) revoke(r *http.Request) (any, error) {
	img, p := v.Image(), meta.Parameter{ParameterKey: revocationKey(r)}
	if err := meta.CheckCertificateID(p.Name); err != nil {
		return nil, err
	}
	if err := img.NeedsLevel(meta.ClosedLevel, "Revoked certificates"); err != nil {
		return nil, err
	}

	// A repeated request keeps the first description, but still waits for all brokers.
	if p.Value = img.Parameters.Get(p.ParameterKey); p.Value == "" {
		subject := fmt.Sprintf("%.300s", r.URL.Query().Get("subject"))
		value, err := json.Marshal(api.Revocation{ID: p.Name, Subject: subject, Time: time.Now().UTC()})
		if err != nil {
			return nil, err
		}
		p.Value = string(value)
	}
	return revocationOf(p), v.SetParameters(r.Context(), p)
}

func (v *Revocations) unrevoke(r *http.Request) (any, error) {
	key := revocationKey(r)
	value := v.Image().Parameters.Get(key)
	if value == "" {
		return nil, fmt.Errorf("the certificate %.150q is not revoked", key.Name)
	}
	undone := revocationOf(meta.Parameter{ParameterKey: key, Value: value})
	return undone, v.SetParameters(r.Context(), meta.Parameter{ParameterKey: key})
}
