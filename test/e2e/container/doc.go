// Package container consists of the scripts that run container hosts, and of their tests.
package container
