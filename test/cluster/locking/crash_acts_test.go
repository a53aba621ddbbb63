package locking

import (
	"errors"
	"sync/atomic"
	"time"

	"virtlvm/test/cluster"
	"virtlvm/test/fakevirt"
)

// What happens in the rows of TestCrashAtEveryLine.

// leavesOneOver is a migration whose client dies after the switch. What it has left on the source is cut off
// from its volume, and then destroyed.
func leavesOneOver(c *cluster.Cluster) error {
	a := c.Hosts["kvm-a"]
	err := moves(fakevirt.MigrateOptions{Step: failAt(fakevirt.StepSwitched, fakevirt.ErrClientGone)})(c)
	if !errors.Is(err, fakevirt.ErrClientGone) {
		return err
	}
	for range 300 {
		if !canWrite(a, vm1) {
			return a.Virt.Destroy(ctx, vm1)
		}
		time.Sleep(time.Second)
	}
	return errors.New("what was left over can still write")
}

// linkDown is a migration during which the hosts cannot reach each other for a minute.
func linkDown(c *cluster.Cluster) error {
	var down atomic.Bool
	c.Cut.Set(func(string, string, string) bool { return down.Load() })
	return moves(fakevirt.MigrateOptions{Step: doAt(fakevirt.StepPerforming, func() error {
		down.Store(true)
		time.AfterFunc(time.Minute, func() { down.Store(false) })
		return nil
	})})(c)
}

func destinationDies(c *cluster.Cluster) error {
	return moves(fakevirt.MigrateOptions{Step: doAt(fakevirt.StepPerforming, func() error {
		c.Hosts["kvm-b"].PowerCut()
		return fakevirt.ErrHostGone
	})})(c)
}

// sourceDies is a migration whose source loses power at a step. Where the guest goes with it, it is started on
// the destination when sanlock has freed what the source had.
func sourceDies(at fakevirt.Step) func(*cluster.Cluster) error {
	return func(c *cluster.Cluster) error {
		err := moves(fakevirt.MigrateOptions{Step: doAt(at, func() error {
			c.Hosts["kvm-a"].PowerCut()
			return fakevirt.ErrHostGone
		})})(c)
		if !errors.Is(err, fakevirt.ErrHostGone) {
			return errors.Join(errors.New("the source did not die"), err)
		}
		if at == fakevirt.StepSwitched {
			return nil
		}
		b := c.Hosts["kvm-b"].Virt
		time.Sleep(26 * time.Second) // libvirt's keepalive
		if err := b.ConnectionLost(ctx, vm1); err != nil {
			return err
		}
		time.Sleep(90 * time.Second)
		return b.Start(ctx, vm1)
	}
}

func thereAndBack(c *cluster.Cluster) error {
	return errors.Join(moves(fakevirt.MigrateOptions{})(c), migrate(c, "kvm-b", "kvm-a", fakevirt.MigrateOptions{}))
}

// hooksTwice is a migration whose destination is told each thing once more.
func hooksTwice(c *cluster.Cluster) error {
	b := c.Hosts["kvm-b"]
	var last fakevirt.HookCall
	c.Spy.Set(func(host string, call fakevirt.HookCall) {
		if host == b.Name {
			last = call
		}
	})
	return moves(fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
		switch s {
		case fakevirt.StepPrepareHook, fakevirt.StepStartHook, fakevirt.StepStartedHook:
			if r := b.Hook(ctx, last); r.Code != 0 {
				return errors.New(r.Stderr)
			}
		default:
		}
		return nil
	}})(c)
}

// libvirtdsRestart ends a migration: libvirtd is restarted on both hosts.
func libvirtdsRestart(c *cluster.Cluster) error {
	return moves(fakevirt.MigrateOptions{Step: doAt(fakevirt.StepPerforming, func() error {
		return errors.Join(c.Hosts["kvm-b"].RestartLibvirtd(ctx), c.Hosts["kvm-a"].RestartLibvirtd(ctx))
	})})(c)
}

// postCopyFails leaves a guest half on either host, until somebody ends both halves and starts it anew.
func postCopyFails(c *cluster.Cluster) error {
	err := moves(fakevirt.MigrateOptions{PostCopy: true, Step: failAt(fakevirt.StepPostCopy, errors.New("the network has failed"))})(c)
	if err == nil {
		return errors.New("it has not failed")
	}
	time.Sleep(time.Minute)
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	if a.Mode(vm1) != "sh" || b.Mode(vm1) != "sh" {
		return errors.New("something has been given away")
	}
	err = errors.Join(b.Virt.Destroy(ctx, vm1), a.Virt.Destroy(ctx, vm1))
	time.Sleep(2 * time.Second) // a daemon that dies during the stop releases the volume after its restart
	return errors.Join(err, a.Virt.Start(ctx, vm1))
}

// doAt does something at one step.
func doAt(at fakevirt.Step, do func() error) func(fakevirt.Step) error {
	return func(s fakevirt.Step) error {
		if s == at {
			return do()
		}
		return nil
	}
}
