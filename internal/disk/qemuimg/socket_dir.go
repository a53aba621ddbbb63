package qemuimg

import "os"

// SocketsVariable names a directory that systemd removes when the job that has this environment ends, even if it is killed.
const SocketsVariable = "VIRTLVM_JOB_SOCKETS"

// SocketsDir returns the directory in which to create the private directory of a socket.
func SocketsDir() string {
	if dir := os.Getenv(SocketsVariable); dir != "" {
		return dir
	}
	return os.TempDir()
}
