terraform {
  required_providers {
    virtlvm = { source = "virtlvm.local/virtlvm/virtlvm" }
  }
}

provider "virtlvm" {
  hosts = ["root@kvm-a", "root@kvm-b"] # over SSH; any one suffices. By default, this host.
}
