//go:build integration

package rules

// deletion returns the operation that deletes a destination.
func (m manager) deletion(d *destination, only condition) func() error {
	return func() error { return m.delete(d.name, only) }
}

func plainTopicSurvives(c *cell) {
	m := c.manager(ordinaryUser(c))
	declared := stream(c)
	c.succeeds("deleting a declared stream", m.deletion(declared, always))
	c.expectExists(declared.name, false)

	d := topic(c)
	c.store(d, 0, "kept")
	c.refused("deleting a plain topic as a queue", m.deletion(d, always))
	c.expectExists(d.name, true)
	c.expectStored(d, "kept")
}

func conditionHolds(create kind, only condition) check {
	return func(c *cell) {
		user := ordinaryUser(c)
		m := c.manager(user)

		// A stream may refuse a condition that it cannot check, even if the condition is met.
		idle := create(c)
		if idle.isQueue {
			c.succeeds("deleting an empty and unused queue", m.deletion(idle, only))
		} else {
			c.succeeds("deleting a stream without a condition", m.deletion(idle, always))
		}
		c.expectExists(idle.name, false)

		d := create(c)
		c.publish(user, d, allowed)
		if only == ifUnused {
			receive, err := amqpReader(c, user, source{destination: d})
			c.must(err)
			c.expectDelivery(receive, allowed.body)
		}
		c.refused("deleting although "+string(only)+" is not met", m.deletion(d, only))
		c.expectExists(d.name, true)
	}
}
