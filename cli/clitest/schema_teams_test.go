package clitest

import "testing"

func TestCommandsUseTheRegistryOfTheTeam(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, nil)
	inShop, lead := " --vhost shop"+root, c.as("shop-lead", "right")
	recordOf := func(field string) string {
		return `{"type":"record","name":"R","fields":[{"name":"` + field + `","type":"int"}]}`
	}

	// A queue uses the cluster's registry while its team has no subject for it.
	c.must("queue declare jobs" + inShop)
	c.answers(recordOf("cluster"), "schema register shop.jobs-value"+root, 0, "ID 1")
	c.answers(`{"cluster":1}`, "publish --queue jobs --value-schema latest"+inShop, 0)
	c.must("get jobs --decode"+inShop, `{"cluster":1}`)

	// The operator and a member see the same subjects and IDs.
	c.answers(recordOf("team"), "schema register orders-value"+inShop, 0, "ID 1")
	c.answers(recordOf("job"), "schema register later-value"+lead, 0, "ID 2")
	c.prints("schema list"+lead, "orders-value", "shop.jobs-value")
	c.prints("schema list"+root, "shop.jobs-value", "orders-value")
	c.must("topic create orders" + lead)
	c.answers(`{"team":2}`, "produce orders --value-schema latest"+inShop, 0)
	for _, as := range []string{"orders" + lead, "orders" + inShop, "@shop@orders" + root} {
		c.must("consume --decode "+as, `{"team":2}`)
	}
	c.must("queue declare later" + inShop)
	c.answers(`{"job":3}`, "publish --queue later --value-schema latest"+inShop, 0)
	c.must("get later --decode"+inShop, `{"job":3}`)

	// The first queue still has the cluster's schema 1, as it does for validation.
	c.must("get jobs --decode"+inShop, `{"cluster":1}`)
}
