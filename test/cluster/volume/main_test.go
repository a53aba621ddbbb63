// Package volume tests the commands for volumes, VGs, backing chains and snapshots, on simulated hosts.
package volume

import (
	"context"
	"testing"

	"virtlvm/test/cluster/suite"
)

// ctx is the context of all calls that a test does not cancel.
var ctx = context.Background()

func TestMain(m *testing.M) { suite.Main(m) }
