package config

import (
	"fmt"
	"testing"
)

func TestPublishedPorts(t *testing.T) {
	for value, want := range map[string]string{
		"": ":9092", "1:2,3:9092": ":3", "0.0.0.0:3:9092": ":3", "[::]:3:9092": ":3", "a.example:3:9092": "a.example:3",
		"9092": "", ":9092": "", "0:9092": "", "65536:9092": "", "a:b:1:9092": "", "1:": "",
	} {
		got := ""
		if b, err := NewBroker(map[string]string{"balsa.published.ports": value}); err == nil {
			host, port := b.Published(9092)
			got = fmt.Sprint(host, ":", port)
		}
		if got != want {
			t.Errorf("%q gives %q, want %q", value, got, want)
		}
	}
}
