package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job"
	"virtlvm/internal/config"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lun"
)

// newJobs creates the backend that runs programs outside the daemon.
func (d *Daemon) newJobs() *job.Jobs {
	cfg := d.config.Load()
	return job.New(job.Options{
		Dir: filepath.Join(cfg.Paths.StateDir, "jobs"), BootID: d.engine.BootID,
		Path: cfg.Paths.Tools, Units: cmp.Or[job.Units](d.platform.Units, job.Systemd{}), Now: time.Now,
	})
}

// newKinds wires the long-running command types. The engine must already exist.
func (d *Daemon) newKinds(jobs *job.Jobs) map[string]command.Kind {
	return all.All(d.kindDeps(jobs))
}

func (d *Daemon) kindDeps(jobs *job.Jobs) deps.Deps {
	cfg := d.config.Load()
	runner := meteredRunner{d.exec, d.counters}
	return deps.Deps{
		Engine:            commandAPI(d.engine),
		Jobs:              jobs,
		Virt:              d.newVirt(),
		Guests:            d.observer,
		Definitions:       d.definitions,
		Resolver:          &domain.Resolver{Root: cfg.Paths.Root, PoolDirs: cfg.Paths.PoolDirs},
		Images:            qemuimg.Tool{Inspector: &domain.Inspector{Runner: runner}, Runner: runner},
		Peers:             caller{d},
		Locks:             d.locks,
		LUNs:              lun.Host{Runner: runner, Root: cfg.Paths.Root},
		Lockspaces:        d.engine.Lockspaces,
		Registry:          d.registry,
		Host:              d.host,
		URI:               d.libvirtURI,
		ForgetPeer:        d.forgetPeer,
		ZeroFirst:         func(vg string) bool { return d.config.Load().Volumes.ZeroFirst(vg) },
		MigrationSettings: func() config.Migration { return d.config.Load().Migration },
		Now:               time.Now,
		Files:             d.platform.newFiles(cfg.Paths),
		FileDirs:          func() []string { return d.config.Load().Volumes.SnapshotDirs },
		Log:               d.log,
		Commands:          func() *command.Manager { return d.commands },
		Virsh:             runner,
		TestPorts:         d.ports().Test,
		Dirs: deps.Dirs{
			Definitions: cfg.Paths.Definitions,
			Metadata:    filepath.Join(cfg.Paths.ManagedSave, ".."),
			State:       cfg.Paths.StateDir,
			Receipts:    filepath.Join(cfg.Paths.StateDir, "receipts"),
			Selftest:    filepath.Join(cfg.Paths.StateDir, "selftest"),
		},
	}
}

func (d *Daemon) definitions() ([]*domain.Domain, error) {
	paths := d.config.Load().Paths
	all, err := d.defined.Read(paths.Definitions)
	if err != nil {
		return nil, err
	}
	return all, domain.MarkSaved(all, paths.ManagedSave)
}

// libvirtURI returns the non-interactive qemu+ssh URI for another host, based on its peer address.
func (d *Daemon) libvirtURI(ctx context.Context, host string) (string, error) {
	all, err := d.peers.List(ctx)
	for _, p := range all {
		if p.Name != host {
			continue
		}
		t, err := api.ParseTarget(p.URL)
		if t.Socket != "" && d.platform.LibvirtURI != nil {
			return d.platform.LibvirtURI(host), nil
		}
		if err != nil || t.Socket != "" {
			return "", api.NewError(api.KindBadRequest, fmt.Sprintf("the address of host %s (%s) cannot be used for libvirt; "+
				"specify a libvirt URI with --uri", host, p.URL))
		}
		return "qemu+" + t.String() + "/system?no_tty=1", nil
	}
	if err != nil {
		return "", api.NewError(api.KindLocking, fmt.Sprintf("cannot determine whether %s is a cluster host: %v", host, err))
	}
	return "", api.NewError(api.KindNotFound, fmt.Sprintf("unknown host %s; see 'virtlvm host list'", host))
}

// sweepJobs periodically removes the jobs of commands that have reached a final state, and the runs of removed guests.
func (d *Daemon) sweepJobs(ctx context.Context, jobs *job.Jobs) {
	const pause = 10 * time.Minute
	for {
		if err := d.collectJobs(ctx, jobs); err != nil && ctx.Err() == nil {
			d.log.Warn("cannot clean up finished jobs; will retry", "err", err)
		}
		if err := d.pruneRuns(); err != nil {
			d.log.Warn("cannot clean up the runs of removed guests; will retry", "err", err)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

func (d *Daemon) collectJobs(ctx context.Context, jobs *job.Jobs) error {
	ids, err := jobs.List()
	for _, id := range ids {
		origin, sequence, ours := command.ParseKey(command.KeyOfJob(id))
		if !ours {
			continue
		}
		// Keep a job without a row: the journal may have been recreated.
		e, found, entryErr := d.store.EntryOf(ctx, origin, sequence)
		if entryErr != nil || !found || !e.State.Final() {
			err = errors.Join(err, entryErr)
			continue
		}
		err = errors.Join(err, jobs.Collect(ctx, id))
	}
	return err
}
