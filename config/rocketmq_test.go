package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestRocketMQListeners(t *testing.T) {
	for settings, want := range map[string]string{
		"":        "[{{PLAINTEXT 127.0.0.1:9876} 127.0.0.1:10911 127.0.0.1 }] false",
		"listen=": "[] true",
		// The default listener is as secure as the first Kafka listener.
		"listeners=SASL_PLAINTEXT://a:1,PLAINTEXT://a:2":                    "[{{SASL_PLAINTEXT 127.0.0.1:9876} 127.0.0.1:10911 127.0.0.1 }] false",
		"listen=:9876 advertised.listeners=PLAINTEXT://b:1":                 "[{{PLAINTEXT :9876} :10911 b }] true",
		"listen=IN://[::]:1,OUT://c:2 gateway.port=3,4 advertise=[::1],d:5": "[{{IN [::]:1} [::]:3 ::1 } {{OUT c:2} c:4 d 5}] true",

		"listen=A://a:1,B://a:2":          "one port for each listener",
		"listen=a:1,a:2 gateway.port=3,4": "PLAINTEXT is there twice",
		"advertise=a,b":                   "one host for each listener",
		"advertise=0.0.0.0":               "that clients can connect to",
		"gateway.port=9876":               "must differ",
		"gateway.port=70000":              "not a port",
		"listen=a":                        "host:port",
		"listen=A://a:1 listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT": "A has no security protocol",

		// A bare address opens no way around authentication, and needs no entry in the protocol map.
		"listen=a:1 listeners=SASL_PLAINTEXT://a:2":                                      "{SASL_PLAINTEXT a:1}",
		"listen=a:1 listeners=PLAINTEXT://127.0.0.1:2,SASL_PLAINTEXT://a:3":              "{SASL_PLAINTEXT a:1}",
		"listen=a:1 listeners=IN://a:2 listener.security.protocol.map=IN:SASL_PLAINTEXT": "{IN a:1}",
		"listen=a:1 listener.security.protocol.map=ROCKETMQ:SASL_PLAINTEXT":              "{ROCKETMQ a:1}",
	} {
		static := map[string]string{}
		for setting := range strings.FieldsSeq(settings) {
			name, value, _ := strings.Cut(setting, "=")
			if !strings.Contains(name, "listener") {
				name = "balsa.rocketmq." + name
			}
			static[name] = value
		}
		b, err := NewBroker(static)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(b.RocketMQListeners())
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s:\n got %s\nwant %s", settings, got, want)
		}
	}
}

func TestDelayLevels(t *testing.T) {
	for text, want := range map[string]string{
		" 1s  2m,3h 365d": "[1s 2m0s 3h0m0s 8760h0m0s]", "": "1 to 1000", "5": "whole number", "1ms": "whole number",
		"-1s": "whole number", "4000000000d": "at most 365d", strings.Repeat("1s ", 1001): "1 to 1000",
	} {
		if got := fmt.Sprint(parseDelayLevels(text)); !strings.Contains(got, want) {
			t.Errorf("%.20q: got %s, want %s", text, got, want)
		}
	}
}
