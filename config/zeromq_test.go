package config

import (
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestParseEndpoint(t *testing.T) {
	for text, want := range map[string]string{
		"5557":                            "5557",
		"2?pull=false":                    "2?pull=false",
		"tcp://*:05557":                   "5557",
		"1?user=CN%3Da%2CO&confirm=true":  "1?confirm=true&user=CN%3Da%2CO",
		"tcp://Sensor.Example:1?user=Ann": "tcp://sensor.example:1?user=Ann",
		"tcp://[::1]:65535":               "tcp://[::1]:65535",
	} {
		if e, err := ParseEndpoint(text); err != nil || e.String() != want {
			t.Errorf("%s: %v, %v", text, e, err)
		}
	}
	for _, text := range []string{
		"", "0", "65536", "-1", "a:1", "ipc://a", "tcp://a", "tcp://:1", "tcp://a:1/b", "tcp://a b:1", "tcp://a;b:1",
		"1?confirm=no", "1?user=", "1?user=a&user=b", "1?other=1", "1?%",
	} {
		if e, err := ParseEndpoint(text); err == nil {
			t.Errorf("%q was accepted as %v", text, e)
		}
	}
}

func TestZeroMQAddress(t *testing.T) {
	b, err := NewBroker(map[string]string{
		ZeroMQListen: "[::1]:5550-5559", ZeroMQOffset: "100", ZeroMQHosts: "Sensor.example, 192.0.2.0/25, 127.0.0.1",
	})
	testkit.Must(t, err)
	for text, want := range map[string]string{
		"5549": "", "5550": "[::1]:5650", "5559": "[::1]:5659", "5560": "",
		"tcp://sensor.example:1": "sensor.example:1", "tcp://a.sensor.example:1": "",
		"tcp://192.0.2.127:1": "192.0.2.127:1", "tcp://192.0.2.128:1": "",
		"tcp://127.0.0.1:1": "127.0.0.1:1", "tcp://localhost:1": "",
	} {
		e, err := ParseEndpoint(text)
		testkit.Must(t, err)
		if got, err := b.ZeroMQAddress(e); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v", text, got, err)
		}
		if _, err := Default().ZeroMQAddress(e); err == nil {
			t.Errorf("%s is allowed by default", text)
		}
	}
}

func TestInvalidZeroMQSettings(t *testing.T) {
	for name, values := range map[string][]string{
		ZeroMQListen: {"5557", "localhost", ":2-1", ":0-1", ":1-65536", "tcp://*:5557"},
		ZeroMQHosts:  {"*", "sensor:5556", "192.0.2.0/33"},
		ZeroMQOffset: {"-1"},
	} {
		for _, value := range values {
			if _, err := NewBroker(map[string]string{name: value}); err == nil {
				t.Errorf("%s=%s was accepted", name, value)
			}
		}
	}
}
