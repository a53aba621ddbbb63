package deps

import (
	"os"

	"virtlvm/internal/libvirt/lockdriver"
)

// LockDriver returns the state of libvirt's lock driver on this host.
func LockDriver(d Deps) (lockdriver.State, error) {
	return lockdriver.Read(os.DirFS(d.Resolver.Root + "/"))
}

// CheckPausedImage refuses an action that gives a paused guest another writable image, as a Switch does, if libvirt has
// a lock manager other than the gate. libvirt locks the image when it opens it and again at the resume, which virtlockd
// and sanlock refuse for as long as QEMU lives.
func CheckPausedImage(d Deps, action, remedy string) error {
	driver, err := LockDriver(d)
	if err != nil || driver.Other() == "" {
		return err
	}
	return Unsupported("cannot %s: libvirt on %s uses %s, which would then refuse to resume the guest; %s, or see 'virtlvm setup --gate on'",
		action, d.Host, driver.Other(), remedy)
}
