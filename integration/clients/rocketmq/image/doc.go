// Package image tests the container image on Linux, with real clients of every protocol. The same checks run without a
// container engine, in a chroot and namespaces, and with Docker if an engine answers.
package image
