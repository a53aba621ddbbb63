// Package backup tests backups, their policies, off-site copies and restores, on simulated hosts.
package backup

import (
	"context"
	"testing"

	"virtlvm/test/cluster/suite"
)

// ctx is the context of all calls that a test does not cancel.
var ctx = context.Background()

func TestMain(m *testing.M) { suite.Main(m) }
