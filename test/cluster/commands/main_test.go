// Package commands tests what all command types have in common, on simulated hosts: the API, recovery and their cost.
package commands

import (
	"context"
	"testing"

	"virtlvm/test/cluster/suite"
)

// ctx is the context of all calls that a test does not cancel.
var ctx = context.Background()

func TestMain(m *testing.M) { suite.Main(m) }
