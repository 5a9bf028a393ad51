package amqp

import (
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/persistent"
)

// startLimited starts a server of a cluster in which one limit is set.
func startLimited(t *testing.T, key meta.ParameterKey, limit string) (address string) {
	t.Helper()
	img := meta.NewImage()
	img.Features = meta.Features{Epoch: 1, Levels: map[string]int16{meta.FeatureBalsa: meta.TrustLevel}}
	img.Users = &meta.Users{ByName: persistent.MapOf(map[string]meta.User{"guest": {}})}
	img, _, err := meta.Apply(img, 1, meta.SetParameters{Changes: []meta.Parameter{{ParameterKey: key, Value: limit}}})
	if err != nil {
		t.Fatal(err)
	}
	_, _, address = startServer(t, Options{Image: func() *meta.Image { return img }})
	return address
}

func TestConnectionLimitsOfVHostsAndUsers(t *testing.T) {
	for _, key := range []meta.ParameterKey{
		{Component: meta.VHostLimit, VHost: "/", Name: meta.MaxConnectionsLimit},
		{Component: meta.UserLimit, User: "guest", Name: meta.MaxConnectionsLimit},
	} {
		address := startLimited(t, key, "1")
		first := dial(t, address)
		if _, err := client.Dial("amqp://guest:guest@" + address + "/"); err == nil {
			t.Errorf("%s: a second connection is accepted", key.Component)
		}
		other, err := client.Dial("amqp://other:other@" + address + "/")
		if (err == nil) != (key.User != "") {
			t.Errorf("%s: another user: %v", key.Component, err)
		}
		if err == nil {
			_ = other.Close()
		}
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		dial(t, address) // the place is free as soon as the client has close-ok
	}
}

func TestChannelLimitCountsAllConnectionsOfAUser(t *testing.T) {
	address := startLimited(t, meta.ParameterKey{Component: meta.UserLimit, User: "guest", Name: meta.MaxChannelsLimit}, "2")
	first, second := dial(t, address), dial(t, address)
	open(t, first)
	if err := open(t, second).Close(); err != nil {
		t.Fatal(err)
	}
	open(t, first)
	closed := second.NotifyClose(make(chan *client.Error, 1))
	if _, err := second.Channel(); err == nil {
		t.Fatal("a third channel is accepted")
	}
	if err := receive(t, closed); err == nil || err.Code != client.NotAllowed {
		t.Errorf("closed with %v", err)
	}
}
