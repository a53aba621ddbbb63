// Package fastluks speeds up tests that create encrypted images. For each one, qemu-img benchmarks the key derivation
// for several seconds of CPU time, whatever iter-time is. Before QEMU 10, that also fails at random on a fast CPU.
package fastluks

import (
	"context"
	"log"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// source adds a second to each reading of a thread's CPU time, which ends the benchmark after its first round.
const source = `
#define _GNU_SOURCE
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

int getrusage(__rusage_who_t who, struct rusage *usage) {
	static __thread long calls;
	int result = syscall(SYS_getrusage, who, usage);
	if (result == 0 && who == RUSAGE_THREAD)
		usage->ru_utime.tv_sec += ++calls;
	return result;
}
`

// Run is m.Run with a library preloaded into the programs that the tests start.
func Run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "fastluks")
	if err != nil {
		log.Print(err)
		return 1
	}
	defer func() { _ = os.RemoveAll(dir) }()
	library := dir + "/fastluks.so"
	gcc := exec.CommandContext(context.Background(), "gcc", "-shared", "-fPIC", "-o", library, "-xc", "-")
	gcc.Stdin, gcc.Stderr = strings.NewReader(source), os.Stderr
	if err = gcc.Run(); err == nil {
		err = os.Setenv("LD_PRELOAD", library)
	}
	if err != nil {
		log.Print("cannot build a library for qemu-img: ", err)
		return 1
	}
	return m.Run()
}
