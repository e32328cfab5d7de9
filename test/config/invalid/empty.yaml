# expect: 1:1: the configuration is empty (it needs at least upstreams and routes)
# Nothing but this comment.
