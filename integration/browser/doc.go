// Package browser tests the console in Chromium. It goes through all pages and actions against real brokers, and checks
// each effect with balsa or kcat. It is a separate module, so that the browser driver stays out of the product's
// go.mod.
package browser
