package lvm

import (
	"errors"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
)

// RequestedLock returns the lock that a command of this package requests for its volumes, if only while it runs.
func RequestedLock(cmd run.Cmd) model.LockMode {
	has := func(options ...string) bool {
		return slices.ContainsFunc(cmd.Args, func(arg string) bool { return slices.Contains(options, arg) })
	}
	switch {
	case cmd.Name == "lvremove", cmd.Name == "lvreduce":
		return model.ModeEX
	case cmd.Name == "lvextend" && has("--lockopt"): // ExtendCmd works under the lock that this host has
		return model.ModeOff
	case cmd.Name == "lvextend":
		return model.ModeEX
	case cmd.Name != "lvchange":
		return model.ModeOff
	case has("-asy"):
		return model.ModeSH
	case has("-aey", "--permission", "--setactivationskip", "--readahead"):
		return model.ModeEX
	}
	return model.ModeOff
}

// AdoptLockspaceCmd is LockStartCmd for a lockspace that sanlock has kept for a previous lvmlockd. It needs LVM 2.03.25.
func AdoptLockspaceCmd(vg string) run.Cmd { return adopting(LockStartCmd(vg)) }

// AdoptLockCmd is ActivateCmd for a volume whose lock, in that mode, a previous lvmlockd has left. It needs LVM 2.03.25.
func AdoptLockCmd(mode model.LockMode, name string) run.Cmd { return adopting(ActivateCmd(mode, name)) }

func adopting(cmd run.Cmd) run.Cmd {
	cmd.Args = slices.Insert(cmd.Args, 1, "--lockopt", "adopt")
	return cmd
}

// LacksGlobalLock reports whether a command has failed to get the global lock, although no other host holds it.
func LacksGlobalLock(err error) bool {
	failed, ok := errors.AsType[*Error](err)
	return ok && slices.ContainsFunc(failed.Failures, func(f Failure) bool { return f.Kind == GlobalLockFailed })
}
