package grpc

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"net/netip"
	"strings"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// A signature covers only the date of its call, so whoever sees one can use it. It is therefore accepted only where
// nobody else can see it, and only for some hours.

const (
	dateFormat = "20060102T150405Z"
	// maxDateError allows for all time zones, because the clients for Java and Python call their local time UTC.
	maxDateError = 15 * time.Hour
)

// signature is the content of the headers authorization and x-mq-date-time:
//
//	MQv2-HMAC-SHA1 Credential=USER, SignedHeaders=x-mq-date-time, Signature=HEX
type signature struct{ user, date, hex string }

func (x *call) signature() (s signature) {
	s.date = x.r.Header.Get("X-Mq-Date-Time")
	_, parts, _ := strings.Cut(x.r.Header.Get("Authorization"), " ")
	for part := range strings.SplitSeq(parts, ",") {
		switch name, value, _ := strings.Cut(strings.TrimSpace(part), "="); name {
		case "Credential": // Some clients append a region and a service.
			s.user, _, _ = strings.Cut(value, "/")
		case "Signature":
			s.hex = value
		}
	}
	return s
}

func (s signature) madeWith(secret []byte) bool {
	mac := hmac.New(sha1.New, secret)
	mac.Write([]byte(s.date))
	given, err := hex.DecodeString(s.hex)
	return hmac.Equal(given, mac.Sum(nil)) && err == nil
}

// authenticate sets x.client. A refusal ends the connection, so that a client cannot try many secrets on it.
func (x *call) authenticate() (err error) {
	c, s := x.conn, x.signature()
	if x.client, err = c.enter(x.r.Header, s.user); err != nil {
		return err
	}
	cl := x.client

	if !cl.admitted.Load() {
		select {
		case c.logins <- struct{}{}:
			defer func() { <-c.logins }()
		case <-x.ctx.Done():
			return x.ctx.Err()
		}
		if c.ctx.Err() != nil {
			return errClosing
		}
	}
	if s.user != "" && cl.NeedsSignature(s.user) {
		if err := c.checkExposure(s); err != nil {
			return err
		}
	}

	err = cl.Authenticate(x.ctx, s.user, s.madeWith)
	e, refused := errors.AsType[*rocketmq.Refusal](err)
	switch {
	case !refused:
		cl.admitted.Store(true)
	case e.Code == wire.NoPermission:
		return refuse(messaging.Unauthorized, "%v", err)
	case e.Kind == refusal.Isolated:
		c.stop()
	}
	return err
}

// checkExposure refuses a signature that others could have seen.
func (c *conn) checkExposure(s signature) error {
	if host, _ := netip.ParseAddr(c.nc.Identity.Host); !c.nc.Encrypted && !host.IsLoopback() {
		return refuse(messaging.Unauthorized, "a client on another machine must use TLS to log in, because its "+
			"signature can be replayed; enable TLS in the client")
	}
	if date, err := time.Parse(dateFormat, s.date); err != nil || time.Since(date).Abs() > maxDateError {
		return refuse(messaging.Unauthorized, "the date of the signature, %.40q, is not current; check the clock",
			s.date)
	}
	return nil
}
