package san

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// LVM has no queue for the lock of a VG. It polls for about 23 seconds, and then gives up.
const (
	vgLockPolls = 5
	vgLockPause = 4600 * time.Millisecond
)

// HolderPID is the process ID of the program of HoldVGLock.
const HolderPID = 4711

// vgHolder is a program that keeps the lock of a VG. Other commands hold it only for an instant.
type vgHolder struct {
	Mode, Program string
}

// HoldVGLock lets a program keep the lock of a VG in mode "ex" or "sh", as lvremove does while it waits for an answer.
// If the host crashes, the lease remains until it expires.
func (h *Host) HoldVGLock(vgName, mode, program string) error {
	return h.change("hold the lock of "+vgName, func(st *state, hs *hostState) error {
		vg := st.VGs[vgName]
		if vg == nil || !vg.leased() || hs.Spaces[vgName] == nil {
			return errors.New("its lockspace is not started")
		}
		if !st.acquire(h.san.now(st), vg, hs, &vg.VGL, mode) {
			return errors.New("another host holds it")
		}
		hs.Spaces[vgName].Holder = vgHolder{Mode: mode, Program: program}
		return nil
	})
}

// ReleaseVGLock ends the program of HoldVGLock, if it still runs.
func (h *Host) ReleaseVGLock(vgName string) error {
	return h.change("release the lock of "+vgName, func(st *state, hs *hostState) error {
		sp := hs.Spaces[vgName]
		if sp == nil || sp.Holder.Mode == "" {
			return nil
		}
		vg := st.VGs[vgName]
		vg.VGL.release(hs, vg.Deltas[hs.ID].Gen)
		sp.Holder = vgHolder{}
		return nil
	})
}

// vgLockedElsewhere reports whether another host keeps a command from taking the lock of a VG.
func (c *call) vgLockedElsewhere(hs *hostState, vg *vgState, access vgAccess) bool {
	st := c.state
	holds := func(id int, gen int64) bool { return id != hs.ID && st.holds(c.san.now(st), vg, hs, id, gen) }
	if vg.VGL.Timestamp != 0 && holds(vg.VGL.Own, vg.VGL.Gen) {
		return true
	}
	return access == vgWrite && slices.ContainsFunc(vg.VGL.SH, func(r shRow) bool { return holds(r.ID, r.Gen) })
}

// awaitVGLock takes the time that LVM spends on a lock that is held. A holder on the same host has no time limit.
func (c *call) awaitVGLock(vgName string, access vgAccess) {
	for polls := 0; polls < vgLockPolls && c.ctx.Err() == nil; {
		var here, elsewhere bool
		_ = c.view(func(st *state, hs *hostState) error {
			vg, sp := st.VGs[vgName], hs.Spaces[vgName]
			if vg != nil && sp != nil {
				here = sp.Holder.Mode == "ex" || (sp.Holder.Mode == "sh" && access == vgWrite)
				elsewhere = c.vgLockedElsewhere(hs, vg, access)
			}
			return nil
		})
		switch {
		case here:
			time.Sleep(20 * time.Millisecond)
		case elsewhere:
			c.wait(vgLockPause)
			polls++
		default:
			return
		}
	}
}

// contended prints the messages of a command that has waited in vain, and reports whether it continues without the lock.
func (c *call) contended(vg *vgState, access vgAccess) bool {
	mode := "sh"
	if access == vgWrite {
		mode = "ex"
	}
	for range 3 { // lvmlockd_lock_retries
		c.warn("Retrying %s lock on VG %s", mode, vg.Name)
	}
	if access == vgWrite {
		c.fail("VG %s lock failed: held by other host.", vg.Name)
		return false
	}
	c.warn("VG %s lock skipped: held by other host.", vg.Name)
	if access == vgShared {
		c.fail("Cannot access VG %s due to failed lock.", vg.Name)
		return false
	}
	c.warn("Reading VG %s without a lock.", vg.Name)
	return true
}

// printVGLock prints the line of lvmlockctl --info.
func (h vgHolder) printVGLock(w io.Writer) {
	if h.Mode == "" {
		fmt.Fprintln(w, "LK VG un ver 0")
		return
	}
	fmt.Fprintf(w, "LK VG %s ver 0 pid %d (%s)\n", h.Mode, HolderPID, h.Program)
}
