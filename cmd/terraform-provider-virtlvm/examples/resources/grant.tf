resource "virtlvm_grant" "web" {
  group = "web-team"
  tag   = "web"
  role  = "operator"
}
