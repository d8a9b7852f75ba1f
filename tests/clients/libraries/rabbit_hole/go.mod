module fairlead.test/libraries/rabbit_hole

go 1.25.0

require github.com/michaelklishin/rabbit-hole/v3 v3.5.0
