package cluster

import "context"

// The simulated QEMU opens no connections, so its data always flows. A test of a silent network replaces engine.Deps.Sources.

func (v sourceVirt) MigrationProgress(context.Context, string) (sent int64, givenUp bool, err error) {
	return int64(v.d.Node.Uptime()), false, nil
}

// MigrationStatus is no evidence that a guest has stayed, so only the locks decide.
func (sourceVirt) MigrationStatus(context.Context, string) (string, error) { return "active", nil }

func (sourceVirt) StallMigration(int) (resume func(), err error) { return func() {}, nil }

func (sourceVirt) CutMirrors(context.Context, string) error { return nil }

func (sourceVirt) CutMigration(context.Context, string) error { return nil }

func (sourceVirt) DropHandshakes(int) error { return nil }

func (sourceVirt) DropUnanswered(context.Context, int) error { return nil }

func (sourceVirt) DropUnansweredOfLibvirt(context.Context) error { return nil }

func (sourceVirt) VersionOfProcess(context.Context, string, int) (uint64, error) {
	return 10_000_000, nil
}
