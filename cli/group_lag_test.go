package cli

import (
	"encoding/json"
	"testing"
)

// Without a name the lag of all groups is shown, a line each.
func TestLagOfAllGroups(t *testing.T) {
	c := commands{t, testBroker(t, nil)}
	if out := c.must("group lag -o json"); out != "[]\n" {
		t.Errorf("no groups: %s", out)
	}
	c.must("topic create orders -p 1")
	c.produce("orders", 0, 5)
	c.must("consume orders --group a --count 2")
	c.must("consume orders --group b --group-protocol consumer")
	c.must("group lag", "GROUP STATE MEMBERS PARTITIONS LAG UNKNOWN a Empty 0 1 3 0 b Empty 0 1 0 0")
	var all []struct {
		Group string `json:"group"`
		Total *int64 `json:"total_lag"`
	}
	if err := json.Unmarshal([]byte(c.must("group lag b a -o json")), &all); err != nil || len(all) != 2 || all[0].Group != "a" || *all[0].Total != 3 {
		t.Errorf("%+v %v", all, err)
	}
	c.fails("group lag a nobody", exitNotFound, "there is no group nobody")
	c.fails("group lag nobody", exitNotFound, "there is no group nobody")
}
