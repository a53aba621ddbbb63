data "virtlvm_guest" "db" {
  name = "db1"
}
