package job

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"

	"virtlvm/internal/api"
)

// slice contains all jobs, so that `systemctl edit virtlvm.slice` can limit their resources.
const slice = "virtlvm.slice"

// callTimeout bounds one call of systemd; after it the outcome is unknown.
const callTimeout = 30 * time.Second

// Systemd accesses systemd over D-Bus. Calls are rare, so each opens a connection and a bus restart
// needs no handling.
type Systemd struct {
	// Dial opens a connection. The default is the system bus, falling back to systemd's private socket.
	Dial func(context.Context) (*dbus.Conn, error)
}

func (s Systemd) call(ctx context.Context, do func(context.Context, *dbus.Conn) error) error {
	ctx, done := context.WithTimeout(ctx, callTimeout)
	defer done()
	dial := s.Dial
	if dial == nil {
		dial = dbus.NewWithContext
	}
	conn, err := dial(ctx)
	if err != nil {
		return fmt.Errorf("cannot connect to systemd: %w", err)
	}
	defer conn.Close()
	return do(ctx, conn)
}

// Start implements Units. The unit is loaded when it returns without an error.
func (s Systemd) Start(ctx context.Context, u Unit) error {
	return s.call(ctx, func(ctx context.Context, conn *dbus.Conn) error {
		result := make(chan string, 1)
		placed := ordering()
		if state, err := conn.SystemStateContext(ctx); err == nil && state.Value.Value() == "stopping" {
			placed = duringShutdown()
		}
		_, err := conn.StartTransientUnitContext(ctx, u.Name, "fail", append(properties(u), placed...), result)
		if refused, ok := errors.AsType[godbus.Error](err); ok && refused.Name == "org.freedesktop.systemd1.UnitExists" {
			return nil
		}
		if err != nil {
			return fmt.Errorf("systemd refused to start %s: %w", u.Name, err)
		}
		select {
		case word := <-result:
			if word != "done" {
				return api.Errorf(api.KindInternal, "systemd could not start %s: %s; see %s",
					u.Name, word, api.Advise("systemctl status %s", u.Name))
			}
			return nil
		case <-ctx.Done():
			return fmt.Errorf("timed out waiting for systemd to start %s: %w", u.Name, ctx.Err())
		}
	})
}

// properties of a unit, see systemd.service(5), systemd.exec(5), systemd.kill(5) and
// org.freedesktop.systemd1(5).
func properties(u Unit) []dbus.Property {
	prop := func(name string, value any) dbus.Property {
		return dbus.Property{Name: name, Value: godbus.MakeVariant(value)}
	}
	return []dbus.Property{
		dbus.PropDescription(u.Description),
		dbus.PropExecStart(u.Argv, false),
		dbus.PropType("exec"), // fail the start if the program cannot be executed
		dbus.PropRemainAfterExit(true),
		prop("Environment", u.Env),
		prop("UMask", uint32(0o077)),
		// Signal every process, but never send SIGKILL: a step may have to thaw a guest or to abort a job of libvirt.
		prop("KillMode", "control-group"),
		prop("SendSIGKILL", false),
	}
}

// ordering stops a job at shutdown, before the daemon and the lock services.
func ordering() []dbus.Property {
	after := dbus.PropAfter("virtlvmd.service", "lvmlocks.service", "lvmlockd.service", "sanlock.service")
	return []dbus.Property{dbus.PropSlice(slice), after}
}

// duringShutdown replaces ordering. systemd refuses a unit or slice that conflicts with the shutdown, and would start the job
// only after the stop of any unit that it is ordered against.
func duringShutdown() []dbus.Property {
	return []dbus.Property{dbus.PropSlice("system.slice"), {Name: "DefaultDependencies", Value: godbus.MakeVariant(false)}}
}

// State implements Units.
func (s Systemd) State(ctx context.Context, name string) (UnitState, error) {
	var u UnitState
	err := s.call(ctx, func(ctx context.Context, conn *dbus.Conn) error {
		props, err := conn.GetAllPropertiesContext(ctx, name)
		if err != nil {
			return fmt.Errorf("cannot get the state of %s from systemd: %w", name, err)
		}
		u = stateOf(props)
		return nil
	})
	return u, err
}

// stateOf reads the properties of a unit.
func stateOf(props map[string]any) UnitState {
	text := func(key string) string { s, _ := props[key].(string); return s }
	number := func(key string) int { n, _ := props[key].(int32); return int(n) }
	stamp := func(key string) uint64 { n, _ := props[key].(uint64); return n }
	var u UnitState
	active := text("ActiveState")
	ended := stamp("ExecMainExitTimestamp")
	switch {
	case text("LoadState") != "loaded":
		return u
	case active == "inactive" && ended == 0: // known by name, and never run
		return u
	case active == "failed", active == "inactive", active == "active" && text("SubState") == "exited":
	default:
		return UnitState{Loaded: true, Running: true}
	}
	u = UnitState{Loaded: true, Code: number("ExecMainStatus"), Result: text("Result")}
	if ended > 0 {
		u.Ended = time.UnixMicro(int64(ended)) //nolint:gosec // microseconds since 1970 fit
	}
	if how := number("ExecMainCode"); how == cldKilled || how == cldDumped {
		u.Code, u.Signal = -1, syscall.Signal(u.Code)
	}
	return u
}

// si_code of a child that a signal ended, see sigaction(2).
const (
	cldKilled = 2
	cldDumped = 3
)

// Stop implements Units.
func (s Systemd) Stop(ctx context.Context, name string) error {
	return s.call(ctx, func(ctx context.Context, conn *dbus.Conn) error {
		_, err := conn.StopUnitContext(ctx, name, "replace", nil)
		return unlessUnknown(err)
	})
}

// Forget implements Units. A finished unit remains active after exit code 0 and failed otherwise.
func (s Systemd) Forget(ctx context.Context, name string) error {
	return s.call(ctx, func(ctx context.Context, conn *dbus.Conn) error {
		props, err := conn.GetAllPropertiesContext(ctx, name)
		if err != nil {
			return unlessUnknown(err)
		}
		u := stateOf(props)
		if !u.Loaded {
			return nil
		}
		if u.Running {
			return fmt.Errorf("%s is still running", name)
		}
		result := make(chan string, 1)
		if _, err := conn.StopUnitContext(ctx, name, "replace", result); err != nil {
			return unlessUnknown(err)
		}
		select {
		case <-result:
		case <-ctx.Done():
			return ctx.Err()
		}
		return unlessUnknown(conn.ResetFailedUnitContext(ctx, name))
	})
}

// unlessUnknown ignores NoSuchUnit errors.
func unlessUnknown(err error) error {
	if refused, ok := errors.AsType[godbus.Error](err); ok && refused.Name == "org.freedesktop.systemd1.NoSuchUnit" {
		return nil
	}
	return err
}
