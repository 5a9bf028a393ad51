// Package browser uses the console as a person does: Chromium goes through its pages and actions against real brokers, and balsa or kcat checks each
// effect. It is a module of its own, so that the browser's driver stays out of the product's go.mod.
package browser
