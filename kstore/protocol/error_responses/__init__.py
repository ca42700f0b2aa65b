"""Responses that report one error for any request, in dependency order: layouts, targets, building."""
