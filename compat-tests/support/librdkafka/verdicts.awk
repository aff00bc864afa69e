# Prints one line for each test that the log of librdkafka's runner shows as begun. The runner says PASSED also of a test with a
# postponed failure, and of one in which no part ran; neither passes here.

function name_after(prefix,    rest) {
  rest = text_after(prefix)
  match(rest, /^[A-Za-z0-9_]+/)
  return substr(rest, 1, RLENGTH)
}

function text_after(prefix) {
  return substr($0, index($0, prefix) + length(prefix))
}

match($0, /\[[0-9][0-9][0-9][0-9]_[A-Za-z0-9_]+/) { tagged = substr($0, RSTART + 1, RLENGTH - 1) }
/= Running test [0-9]/ { order[++count] = name_after("= Running test ") }
/= Test [0-9A-Za-z_]+ PASSED / { passed[name_after("= Test ")] = 1 }
/= Test [0-9A-Za-z_]+ SKIPPED / { skipped[name_after("= Test ")] = 1 }
/SKIPPING TEST: / { reason[tagged] = text_after("SKIPPING TEST: ") }
# The lines of tests that run side by side can mix, so parts count for the whole log. Tests that skip parts get a runner each.
/: SKIP: / { part_reason = text_after(": SKIP: "); sub(/ ]$/, "", part_reason) }
/: PASS \(/ { has_passed_part = 1 }
/### Test "[0-9]/ {
  name = name_after("### Test \"")
  place = $0
  getline
  if (!(name in failure)) failure[name] = place " " $0
}

END {
  part = ENVIRON["SUBTESTS"]
  for (at = 1; at <= count; at++) {
    name = order[at]
    if (name in failure) print "FAIL", name, "--", failure[name]
    else if (name in skipped) print "SKIP", name, "--", reason[name]
    else if (!(name in passed)) print "FAIL", name, "-- it returned an error or did not end"
    else if (has_passed_part) print "PASS", name
    else if (part_reason != "") print "SKIP", name, "--", part_reason
    else if (part != "") print "SKIP", name, "-- it has no part named", part
    else print "PASS", name
  }
}
