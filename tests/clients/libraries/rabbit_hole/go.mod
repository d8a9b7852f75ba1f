module fairlead.test/libraries/rabbit_hole

go 1.27.0

require github.com/michaelklishin/rabbit-hole/v3 v3.6.0
