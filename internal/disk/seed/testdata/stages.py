#!/usr/bin/python3
"""Runs the stages of cloud-init, and starts the network between the first two, as the init system of a guest does."""
import os
import subprocess
import sys

from cloudinit.cmd.main import main


def stage(*args):
    if os.fork() == 0:
        sys.argv = ["cloud-init", *args]
        sys.exit(main())
    if os.wait()[1] != 0:
        sys.exit("cloud-init %s failed" % " ".join(args))


stage("init", "--local")
subprocess.check_call(["ifup", "eth0"])
stage("init")
stage("modules", "--mode=config")
stage("modules", "--mode=final")
