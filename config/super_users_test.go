package config

import (
	"slices"
	"strings"
	"testing"
)

func TestSuperUsersWithCommasAreRefusedAndLockNobodyOut(t *testing.T) {
	for _, value := range []string{"User:root;User:a,User:b", "User:root;User:a,b", "User:root;User:CN=a, User:CN=b"} {
		if err := ValidateBroker("super.users", value); err == nil || !strings.Contains(err.Error(), "User:admin;User:ops") {
			t.Errorf("%s: %v", value, err)
		}
		set := map[string]string{"super.users": value}
		static, err := NewBroker(set)
		if err != nil || len(static.Ignored()) != 1 || !slices.Contains(static.SuperUsers(), "User:root") {
			t.Errorf("%s in a file: %v", value, err)
		}
		if stored, err := Default().With(set, nil); err == nil || !slices.Contains(stored.SuperUsers(), "User:root") {
			t.Errorf("%s in the metadata: %v, %v", value, stored.SuperUsers(), err)
		}
	}
}
