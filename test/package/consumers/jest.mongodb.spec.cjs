// The e2e test of an application on MongoDB. Jest runs it as CommonJS, where a driver cannot use import().
require('reflect-metadata');
const { test } = require('@jest/globals');
const { Module } = require('@nestjs/common');
const { NestFactory } = require('@nestjs/core');
const api = require('nestjs-distributed-lock');
const { mongodbStore } = require('nestjs-distributed-lock/mongodb');
const { runApplication } = require('./exercise.cjs');

const url = require('node:fs').readFileSync('url.txt', 'utf8');

test(
  'the application locks',
  () => runApplication({ Module, NestFactory, ...api, store: mongodbStore({ url }) }),
  60_000,
);
