package server_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestKafkaClientLearnsOfTheConnectionLimitOnlyIfItRetries(t *testing.T) {
	t.Parallel()
	c := startCompany(t, "shop")
	c.limit("shop", "connections", 0)

	client := c.as("shop-lead")
	err := client.Ping(c.context())
	if !kerr.IsRetriable(err) || !strings.Contains(err.Error(), meta.MaxConnectionsLimit) {
		t.Errorf("franz-go got %v, want a retriable error that names the limit", err)
	}

	// Another client may take any error of its authentication as fatal.
	err = c.as("shop-lead", kgo.SoftwareNameAndVersion("kafkajs", "2")).Ping(c.context())
	if _, answered := errors.AsType[*kerr.Error](err); answered || err == nil {
		t.Errorf("an unknown client got %v, want a closed connection", err)
	}

	request, err := http.NewRequestWithContext(c.context(), http.MethodGet, "http://"+c.HTTPAddress()+"/metrics", nil)
	testkit.Must(t, err)
	response, err := http.DefaultClient.Do(request)
	testkit.Must(t, err)
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	testkit.Must(t, err)
	if want := `balsa_vhost_refused_connections_total{vhost="shop"} 2`; !strings.Contains(string(metrics), want) {
		t.Errorf("the metrics lack %s", want)
	}

	c.limit("shop", "connections", 5)
	testkit.Must(t, client.Ping(c.context()))
}
