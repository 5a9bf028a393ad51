package config

import "testing"

func TestVariablesThatAreNoSettings(t *testing.T) {
	static, err := Load(nil, []string{
		"BALSA_VERSION=1.0", "BALSA_IMAGE=balsa", "BALSA_PORT=9092", "BALSA_SERVICE_HOST=a",
		"BALSA_ROCKETMQ_GATEWAY_PORT=tcp://a:1",
	}, nil)
	if len(static) != 0 || err != nil {
		t.Errorf("got %v, %v", static, err)
	}
}
