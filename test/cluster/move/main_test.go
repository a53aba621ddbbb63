// Package move tests the commands that move guests and their disks to other hosts, VGs and files, on simulated hosts.
package move

import (
	"context"
	"testing"

	"virtlvm/test/cluster/suite"
)

// ctx is the context of all calls that a test does not cancel.
var ctx = context.Background()

func TestMain(m *testing.M) { suite.Main(m) }
